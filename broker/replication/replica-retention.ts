/**
 * Moves the log start offset of one replica, through retention or a client's deletion.
 *
 * A leader briefly holds its start still for a follower that is behind it. Continuous deletions would
 * otherwise keep that follower out of the ISR forever (rule join-isr-when-caught-up).
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { QueueHold } from '../storage/core/log-policies.ts';
import { isFollowerBehindLogStart, joinWindowMs } from './core/joining.ts';
import type { CorruptFiles } from './repair/corrupt-files.ts';
import type { Replica } from './replica.ts';

type Owner = Omit<Replica, 'retention'> & { readonly corruptFiles: CorruptFiles };

/** Whatever followers do, record deletions are paused for at most a fifth of the time. */
const pauseIntervalMs = 5 * joinWindowMs;

export class ReplicaRetention {
  /** What retention and compaction must keep for queues. */
  readonly queueHold: () => QueueHold | undefined;
  readonly #replica: Owner;
  readonly #clock: Clock;
  #pausedAtMs = -Infinity;
  #movedAtMs = -Infinity;

  constructor(replica: Owner, clock: Clock, queueHold: () => QueueHold | undefined) {
    this.#replica = replica;
    this.#clock = clock;
    this.queueHold = queueHold;
  }

  /** Permanently deletes the records below `to`. Resolves to the new log start offset. */
  async deleteRecords(to: Offset): Promise<Offset> {
    const { log, corruptFiles } = this.#replica;
    const pauseMs = this.#remainingPauseMs();
    if (pauseMs > 0) await this.#pause(pauseMs);
    const start = await log.retention.deleteRecords(to).catch((error: unknown) => {
      throw corruptFiles.record(error);
    });
    this.onLogStartMoved();
    return start;
  }

  /** Applies the topic's retention, which never passes the last stable offset. */
  async apply(): Promise<void> {
    const { log, state, reader } = this.#replica;
    // Skip this pass only if the log start moved recently. Infrequent passes leave a follower time
    // to catch up, and skipping one would delay retention by a whole check interval.
    const isFrequent = this.#clock.now() < this.#movedAtMs + joinWindowMs;
    if (isFrequent && this.#remainingPauseMs() > 0) return;
    const start = await log.retention.apply(reader.remote?.deletableEnd, this.queueHold());
    if (start > state.log.logStartOffset) this.onLogStartMoved();
  }

  /** Passes the log's start offset on to the core, the followers and the readers. */
  onLogStartMoved(): void {
    const replica = this.#replica;
    this.#movedAtMs = this.#clock.now();
    replica.step({ kind: 'log-start', offset: replica.log.logStartOffset });
    replica.subscribers.notify();
    replica.reader.notify();
  }

  #remainingPauseMs(): number {
    const { state } = this.#replica;
    if (state.role.kind !== 'leader') return 0;
    const nowMs = this.#clock.now();
    const mayPause = nowMs >= this.#pausedAtMs + pauseIntervalMs;
    if (mayPause && isFollowerBehindLogStart(state, state.role)) this.#pausedAtMs = nowMs;
    return this.#pausedAtMs + joinWindowMs - nowMs;
  }

  #pause(ms: number): Promise<void> {
    const { state } = this.#replica;
    const { role } = state;
    const message = 'the partition leader changed before the records were deleted';
    return new Promise((resolve, reject) => {
      this.#clock.after(ms, () =>
        state.role === role ? resolve() : reject(new HighwaterError('NOT_LEADER', message)),
      );
    });
  }
}
