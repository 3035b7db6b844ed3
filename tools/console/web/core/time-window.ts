/**
 * The time span of the history charts. It grows in steps, so that a newly opened page is not mostly
 * empty and the axis does not rescale on every sample.
 */
import { historyMs } from './partition-history.ts';

const stepsMs = [15_000, 30_000, 60_000, historyMs] as const;

/** Returns the smallest window that covers `observedMs`. */
export function windowMs(observedMs: number): number {
  return stepsMs.find((step) => step >= observedMs) ?? historyMs;
}

/** Returns the axis labels for the start, middle and end of a window. */
export function windowLabels(shownMs: number): readonly [string, string, string] {
  return [`${formatSpan(shownMs)} ago`, formatSpan(shownMs / 2), 'now'];
}

function formatSpan(ms: number): string {
  return ms >= 60_000 ? `${ms / 60_000} min` : `${ms / 1_000} s`;
}
