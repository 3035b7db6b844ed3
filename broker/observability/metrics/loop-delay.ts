/**
 * How late the event loop is, from the gaps between looks at it. A loop that stands still is not looked at: a stall
 * of any length is one gap among a hundred, or none, and the plain percentile of the gaps would not tell of it.
 */
import { type Histogram, monitorEventLoopDelay } from 'node:perf_hooks';
import type { Clock } from '../../../proto/runtime/clock.ts';

/** How often the loop is looked at: a gap is this long where there is no delay. */
const resolutionMs = 100;

/** Begins to look. What it gives tells the 99th percentile since it was last called, in milliseconds. */
export function watchLoop(clock: Clock): () => number {
  const gaps = monitorEventLoopDelay({ resolution: resolutionMs });
  gaps.enable();
  let sinceMs = clock.now();
  return () => {
    const nowMs = clock.now();
    const delayMs = delayP99Ms(gaps, nowMs - sinceMs);
    gaps.reset();
    sinceMs = nowMs;
    return delayMs;
  };
}

/** What came during a hundredth of that time waited about so long or longer. The gaps are in nanoseconds. */
export function delayP99Ms(gaps: Histogram, elapsedMs: number): number {
  const seenMs = gaps.count === 0 ? 0 : (gaps.count * gaps.mean) / 1e6;
  // Neither the gap at the beginning nor that at the end is recorded, and a scrape that waited ends a stall.
  const unseenMs = elapsedMs - seenMs - 2 * resolutionMs;
  const longestMs = Math.max(gaps.max / 1e6 - resolutionMs, unseenMs);
  return Math.max(0, gaps.percentile(99) / 1e6 - resolutionMs, longestMs - elapsedMs / 100);
}
