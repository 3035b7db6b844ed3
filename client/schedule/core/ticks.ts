/** Decides which ticks of a schedule to produce. All times are epoch milliseconds. */

/** Returns the first tick after an instant, or Infinity if there is none. */
export type NextTick = (afterMs: number) => number;

/** A schedule's stored progress. */
export interface SchedulePosition {
  /** No tick at or before this time may be produced any more. */
  readonly afterMs: number;
  /** The first tick after that, by the expression of the instance that wrote this. */
  readonly nextMs: number;
}

interface TickPlan {
  readonly ticks: readonly number[];
  /** The position to store together with the ticks. */
  readonly position: SchedulePosition;
}

const maxTicksPerPlan = 100;
/** Ticks fall on whole seconds. */
const resolutionMs = 1_000;

/**
 * Where a new holder continues. Its expression may be a different one, so it applies only from now,
 * or from the first tick that its predecessor missed. A clock that is behind repeats nothing.
 */
export function resume(
  stored: SchedulePosition | undefined,
  next: NextTick,
  nowMs: number,
): SchedulePosition {
  const afterMs =
    stored === undefined ? nowMs : Math.max(stored.afterMs, Math.min(nowMs, stored.nextMs - 1));
  return { afterMs, nextMs: next(afterMs) };
}

/** Chooses the next due ticks. Those more than `catchUpMs` late are skipped, unless none is newer. */
export function planTicks(
  from: SchedulePosition,
  next: NextTick,
  { nowMs, catchUpMs }: { readonly nowMs: number; readonly catchUpMs: number },
): TickPlan {
  let { afterMs, nextMs } = from;
  if (nowMs - nextMs > catchUpMs)
    nextMs = Math.min(next(nowMs - catchUpMs - 1), latestTick(next, nextMs, nowMs));
  const ticks: number[] = [];
  while (nextMs <= nowMs && ticks.length < maxTicksPerPlan) {
    ticks.push(nextMs);
    afterMs = nextMs;
    nextMs = next(afterMs);
  }
  return { ticks, position: { afterMs, nextMs } };
}

/** Finds the last tick up to `nowMs`, given an earlier one. It bisects, because millions may lie between. */
function latestTick(next: NextTick, knownMs: number, nowMs: number): number {
  let [tickMs, endMs] = [knownMs, nowMs];
  while (endMs - tickMs >= resolutionMs) {
    const middleMs = Math.floor((tickMs + endMs) / 2);
    const foundMs = next(middleMs);
    if (foundMs <= endMs) tickMs = foundMs;
    else endMs = middleMs;
  }
  return tickMs;
}
