/**
 * Records that the leader deleted go on its follower too. One deletion at a time, up to the start that was told last:
 * each takes several flushes, and one for each of the leader's would leave a slower disk ever further behind.
 */
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Replica } from './replica.ts';

const retryMs = 1_000;

interface ToldStart {
  readonly start: Offset;
  readonly stream: number;
}

interface Machine {
  readonly clock: Clock;
  readonly logger: Logger;
}

export class FollowedStart {
  readonly #replica: Replica;
  readonly #machine: Machine;
  #next: ToldStart | undefined;
  #isDeleting = false;

  constructor(replica: Replica, machine: Machine) {
    this.#replica = replica;
    this.#machine = machine;
  }

  /** A start beyond the own one counts as far as it is below the watermark. */
  told(start: Offset, stream: number): void {
    if (start > this.#replica.highWatermark) return;
    this.#next = { start, stream };
    if (!this.#isDeleting) void this.#delete();
  }

  /** A leader tells each start once, and keeps a follower out of the in-sync set until it is there. */
  async #delete(): Promise<void> {
    const { clock, logger } = this.#machine;
    this.#isDeleting = true;
    let isWarned = false;
    for (let next = this.#take(); next !== undefined; next = this.#take()) {
      try {
        await this.#replica.deleteRecords(next.start);
      } catch (error) {
        const text = 'Deleted records could not be removed here: it is tried again.';
        if (!isWarned) logger.warn('delete-failed', text, { error });
        isWarned = true;
        this.#next ??= next;
        await new Promise<void>((resolve) => void clock.after(retryMs, resolve));
      }
    }
    this.#isDeleting = false;
  }

  /** Behind a stream the log may be cut, and get other records at those offsets. The next one tells its own start. */
  #take(): ToldStart | undefined {
    const next = this.#next;
    this.#next = undefined;
    const { role } = this.#replica.state;
    return role.kind === 'follower' && role.stream === next?.stream ? next : undefined;
  }
}
