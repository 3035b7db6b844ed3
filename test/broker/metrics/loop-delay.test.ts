import { createHistogram } from 'node:perf_hooks';
import { describe, expect, it } from 'vitest';
import { delayP99Ms } from '../../../broker/metrics/loop-delay.ts';

/** A histogram with `onTime` gaps of exactly the sampling interval, plus `othersMs`. */
function gapsOf(onTime: number, ...othersMs: number[]) {
  const gaps = createHistogram();
  for (const ms of [...Array<number>(onTime).fill(100), ...othersMs]) gaps.record(ms * 1e6);
  return gaps;
}

describe('p99 event-loop delay', () => {
  it('reports a single stall that lasted a third of the scrape interval', () => {
    expect(delayP99Ms(gapsOf(98, 5_100), 15_000)).toBeCloseTo(4_850, -1);
  });

  it('reports an unsampled stall that delayed the scrape itself', () => {
    expect(delayP99Ms(gapsOf(98), 15_000)).toBeCloseTo(4_850, -1);
    expect(delayP99Ms(gapsOf(0), 5_000)).toBe(4_750);
  });

  it('reports no delay if stalls took less than 1% of the time', () => {
    expect(delayP99Ms(gapsOf(0), 150)).toBe(0);
    expect(delayP99Ms(gapsOf(148), 15_000)).toBeCloseTo(0, 0);
    expect(delayP99Ms(gapsOf(593, 600), 60_000)).toBeCloseTo(0, 0);
  });

  it('reports a constant delay unchanged', () => {
    expect(delayP99Ms(gapsOf(0, ...Array<number>(99).fill(150)), 15_000)).toBeCloseTo(50, 0);
  });
});
