/**
 * Lag figures for metrics, describe requests and cluster events. Nothing here affects the ISR.
 *
 * Lag in records is known in memory, but lag in bytes has to be read from the log. On a busy disk
 * thousands of such reads take minutes, and that is exactly when an operator asks. Measurements are
 * therefore limited in time and number, and may be missing from a result.
 */

import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';

type MeasurableLog = Pick<PartitionLog, 'logEndOffset' | 'bytesBetween'>;

/** Measures each follower's lag in bytes. Omits those whose range is deleted or corrupt. */
export async function measureLagBytes(
  log: MeasurableLog,
  storedEnds: ReadonlyMap<NodeId, Offset>,
): Promise<ReadonlyMap<NodeId, number>> {
  const logEndOffset = log.logEndOffset;
  const results = await Promise.allSettled(
    Array.from(storedEnds, async ([node, from]) => {
      const bytes = await log.bytesBetween(from, logEndOffset);
      return [node, bytes] as const;
    }),
  );
  return new Map(
    results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : [])),
  );
}

/** The number of logs that one `LagMeter` reads concurrently. */
export const maxMeasuredLogs = 64;

/** `measureLagBytes` with a timeout and a concurrency limit. */
export class LagMeter {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  #inFlight = 0;

  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** Calls `done` once, possibly before returning. Over either limit, the result is empty. */
  measure(
    log: MeasurableLog,
    storedEnds: ReadonlyMap<NodeId, Offset>,
    done: (bytes: ReadonlyMap<NodeId, number>) => void,
  ): void {
    if (storedEnds.size === 0 || this.#inFlight >= maxMeasuredLogs) return done(new Map());
    this.#inFlight++;
    let isDone = false;
    const finish = (bytes: ReadonlyMap<NodeId, number>): void => {
      if (isDone) return;
      isDone = true;
      timer.cancel();
      done(bytes);
    };
    const timer = this.#clock.after(this.#timeoutMs, () => finish(new Map()));
    void measureLagBytes(log, storedEnds)
      .then(finish)
      .finally(() => this.#inFlight--);
  }
}

const maxMeasurementMs = 1_000;

/** The time after which a request starts no further measurements. */
export interface MeasurementDeadline {
  readonly clock: Clock;
  readonly endMs: number;
}

/** Call this on arrival, or each queued request would add a second to the wait of the next. */
export function measurementDeadline(clock: Clock, requestTimeoutMs: number): MeasurementDeadline {
  return { clock, endMs: clock.now() + Math.min(maxMeasurementMs, requestTimeoutMs / 3) };
}

/** Replaces lagging rows with `measure(row)`, largest lag first, until the deadline. */
export async function measureLargestLags<Row>(
  rows: readonly Row[],
  { clock, endMs }: MeasurementDeadline,
  lagRecords: (row: Row) => number,
  measure: (row: Row) => Promise<Row>,
): Promise<Row[]> {
  const lagging = rows
    .map((row, index) => ({ row, index, records: lagRecords(row) }))
    .filter(({ records }) => records > 0)
    .sort((a, b) => b.records - a.records);
  const measured = [...rows];
  for (const { row, index } of lagging) {
    if (clock.now() >= endMs) break;
    measured[index] = await measure(row);
  }
  return measured;
}
