/**
 * How far followers are behind in bytes. The log has to be asked, so whoever wants to know waits for the answer.
 * The flight recorder and a scrape do not for a disk that gives none, nor where thousands of partitions lag at once.
 */
import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { ReplicaLog } from './replica-log.ts';

/** Logs that are asked at one time. */
export const measuredLogsMax = 64;

/** An entry for each follower that was measured: a place that was just removed or is damaged has no size. */
export async function lagBytesOf(
  log: ReplicaLog,
  stored: ReadonlyMap<NodeId, Offset>,
): Promise<ReadonlyMap<NodeId, number>> {
  const logEnd = log.endOffset;
  const asking = Array.from(stored, async ([node, from]) => {
    const bytes = await log.bytesBetween(from, logEnd);
    return [node, bytes] as const;
  });
  const answers = await Promise.allSettled(asking);
  return new Map(answers.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : [])));
}

/** The same within bounds. */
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
    const end = (found: ReadonlyMap<NodeId, number>): void => {
      if (isDone) return;
      isDone = true;
      timer.cancel();
      done(found);
    };
    const timer = this.#clock.after(this.#waitMs, () => end(new Map()));
    void lagBytesOf(log, stored)
      .then(end)
      .finally(() => this.#underWay--);
  }
}
