/**
 * Records that the leader deleted go on its follower too. One deletion at a time, up to the start that was told last:
 * each takes several flushes, and one for each of the leader's would leave a slower disk ever further behind.
 */
import type { Offset } from '../../proto/model/offset.ts';
import type { Logger } from '../../proto/ports/logger.ts';
import type { Replica } from './replica.ts';

export class FollowedStart {
  readonly #replica: Replica;
  readonly #logger: Logger;
  #next: { readonly start: Offset; readonly stream: number } | undefined;
  #isDeleting = false;

  constructor(replica: Replica, logger: Logger) {
    this.#replica = replica;
    this.#logger = logger;
  }

  /** A start beyond the own one counts as far as it is below the watermark. */
  told(start: Offset, stream: number): void {
    if (start > this.#replica.watermark) return;
    this.#next = { start, stream };
    if (!this.#isDeleting) void this.#delete();
  }

  async #delete(): Promise<void> {
    this.#isDeleting = true;
    for (let start = this.#take(); start !== undefined; start = this.#take())
      await this.#replica.deleteRecords(start).catch((error: unknown) => {
        this.#logger.warn('delete-failed', 'Deleted records could not be removed here.', { error });
      });
    this.#isDeleting = false;
  }

  /** Behind a stream the log may be cut, and get other records at those offsets. The next one tells its own start. */
  #take(): Offset | undefined {
    const next = this.#next;
    this.#next = undefined;
    const { role } = this.#replica.state;
    return role.kind === 'follower' && role.stream === next?.stream ? next.start : undefined;
  }
}
