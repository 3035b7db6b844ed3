/**
 * How far followers are behind in bytes, for the flight recorder and for a scrape. The log has to be asked, so
 * whoever wants to know waits for the answer; not for a disk that gives none, and not where thousands of
 * partitions lag at once.
 */
import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/ports/clock.ts';
import type { ReplicaLog } from './replica-log.ts';

/** Logs that are asked at one time. */
export const measuredLogsMax = 64;

export class LagBytes {
  readonly #clock: Clock;
  readonly #waitMs: number;
  #underWay = 0;

  constructor(clock: Clock, waitMs: number) {
    this.#clock = clock;
    this.#waitMs = waitMs;
  }

  /** Calls back once, at once where there is nothing to ask: an entry for each follower that was measured. */
  measure(
    log: ReplicaLog,
    stored: ReadonlyMap<NodeId, Offset>,
    done: (bytes: ReadonlyMap<NodeId, number>) => void,
  ): void {
    if (stored.size === 0 || this.#underWay >= measuredLogsMax) return done(new Map());
    this.#underWay++;
    let isDone = false;
    const end = (found: readonly (readonly [NodeId, number])[]): void => {
      if (isDone) return;
      isDone = true;
      timer.cancel();
      done(new Map(found));
    };
    const timer = this.#clock.after(this.#waitMs, () => end([]));
    const logEnd = log.endOffset;
    const asking = Array.from(stored, async ([node, from]) => {
      const bytes = await log.bytesBetween(from, logEnd);
      return [node, bytes] as const;
    });
    Promise.all(asking)
      .then(end, () => end([]))
      .finally(() => this.#underWay--);
  }
}
