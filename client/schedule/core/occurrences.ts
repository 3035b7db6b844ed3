/** Decides which occurrences of a schedule to produce. All times are epoch milliseconds. */

/** Returns the first occurrence after an instant, or Infinity if there is none. */
export type NextTime = (afterMs: number) => number;

/** A schedule's stored progress. */
export interface SchedulePosition {
  /** No occurrence at or before this time may be produced any more. */
  readonly afterMs: number;
  /** The first occurrence after that, by the expression of the instance that wrote this. */
  readonly nextMs: number;
}

interface Plan {
  readonly occurrences: readonly number[];
  /** The position to store together with the occurrences. */
  readonly position: SchedulePosition;
}

const maxPerPlan = 100;
/** Occurrences fall on whole seconds. */
const resolutionMs = 1_000;

/**
 * Returns where an instance that takes over a schedule continues. Its cron expression may differ, so it applies
 * only from now or from the first missed occurrence. Nothing repeats, even if its clock is behind.
 */
export function resume(
  stored: SchedulePosition | undefined,
  next: NextTime,
  nowMs: number,
): SchedulePosition {
  const afterMs =
    stored === undefined ? nowMs : Math.max(stored.afterMs, Math.min(nowMs, stored.nextMs - 1));
  return { afterMs, nextMs: next(afterMs) };
}

/** Chooses the next due occurrences. Those more than `catchUpMs` late are skipped, unless none is newer. */
export function planDue(
  from: SchedulePosition,
  next: NextTime,
  { nowMs, catchUpMs }: { readonly nowMs: number; readonly catchUpMs: number },
): Plan {
  let { afterMs, nextMs } = from;
  if (nowMs - nextMs > catchUpMs)
    nextMs = Math.min(next(nowMs - catchUpMs - 1), findLatest(next, nextMs, nowMs));
  const occurrences: number[] = [];
  while (nextMs <= nowMs && occurrences.length < maxPerPlan) {
    occurrences.push(nextMs);
    afterMs = nextMs;
    nextMs = next(afterMs);
  }
  return { occurrences, position: { afterMs, nextMs } };
}

/** Finds the last occurrence up to `nowMs`, given an earlier one. It bisects, because millions may lie between. */
function findLatest(next: NextTime, knownMs: number, nowMs: number): number {
  let [timeMs, endMs] = [knownMs, nowMs];
  while (endMs - timeMs >= resolutionMs) {
    const middleMs = Math.floor((timeMs + endMs) / 2);
    const foundMs = next(middleMs);
    if (foundMs <= endMs) timeMs = foundMs;
    else endMs = middleMs;
  }
  return timeMs;
}
