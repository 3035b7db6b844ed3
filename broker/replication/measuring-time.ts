/**
 * Lag in records is known; in bytes and in time it is read from the log. Where the disk is busy, thousands of such
 * reads take minutes, and that is just when somebody asks: the greatest lags are measured, and the rest goes without.
 */
import type { Clock } from '../../proto/runtime/clock.ts';

const measuringMsMax = 1_000;

/** No log is asked after its end. */
export interface MeasuringTime {
  readonly clock: Clock;
  readonly endMs: number;
}

/** It begins when the call comes: else each in a line of descriptions would wait a second for each before it. */
export function measuringTime(clock: Clock, deadlineMs: number): MeasuringTime {
  return { clock, endMs: clock.now() + Math.min(measuringMsMax, deadlineMs / 3) };
}

/** The rows in their order, with those replaced that lag and for which there was time. */
export async function measuredInTime<Row>(
  rows: readonly Row[],
  { clock, endMs }: MeasuringTime,
  recordsOf: (row: Row) => number,
  measure: (row: Row) => Promise<Row>,
): Promise<Row[]> {
  const lagging = rows
    .map((row, at) => ({ row, at, records: recordsOf(row) }))
    .filter(({ records }) => records > 0)
    .sort((a, b) => b.records - a.records);
  const measured = [...rows];
  for (const { row, at } of lagging) {
    if (clock.now() >= endMs) break;
    measured[at] = await measure(row);
  }
  return measured;
}
