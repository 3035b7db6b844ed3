/**
 * Estimates event-loop delay from the gaps between timer samples. A blocked loop is not sampled, so
 * a stall of any length yields at most one gap, which a plain percentile would hide (coordinated
 * omission). The estimate corrects for that.
 */
import { type Histogram, monitorEventLoopDelay } from 'node:perf_hooks';
import type { Clock } from '../../proto/runtime/clock.ts';

/** The sampling interval, which is the length of a gap when there is no delay. */
const resolutionMs = 100;

/** Starts sampling. The returned function gives the p99 delay in ms since its previous call. */
export function monitorLoopDelay(clock: Clock): () => number {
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

/** Estimates the delay that was exceeded during 1% of `elapsedMs`. `gaps` is in nanoseconds. */
export function delayP99Ms(gaps: Histogram, elapsedMs: number): number {
  const recordedMs = gaps.count === 0 ? 0 : (gaps.count * gaps.mean) / 1e6;
  // The first and last gaps are not recorded, and the last may be a stall that delayed this very
  // scrape. Treat time that no gap accounts for as a stall.
  const unrecordedMs = elapsedMs - recordedMs - 2 * resolutionMs;
  const longestMs = Math.max(gaps.max / 1e6 - resolutionMs, unrecordedMs);
  return Math.max(0, gaps.percentile(99) / 1e6 - resolutionMs, longestMs - elapsedMs / 100);
}
