import { describe, expect, it } from 'vitest';
import { LatencyHistogram } from '../../../../client/cli/load/latency-histogram.ts';

describe('LatencyHistogram', () => {
  it('gives the percentiles of several processes together, within 1%', () => {
    const [odd, even] = [new LatencyHistogram(), new LatencyHistogram()];
    for (let ms = 1; ms <= 1_000; ms++) (ms % 2 === 0 ? even : odd).record(ms);
    const found = LatencyHistogram.merge([odd.counts, even.counts]).percentiles();
    const exact = { p50: 500, p90: 900, p99: 990, p999: 999, max: 1_000 };
    for (const [name, ms] of Object.entries(exact))
      expect(Math.abs((found?.[name as keyof typeof exact] ?? 0) / ms - 1)).toBeLessThan(0.01);
  });

  it('keeps latencies that are outside its range, and has no percentiles while it is empty', () => {
    const histogram = new LatencyHistogram();
    expect(histogram.percentiles()).toBeUndefined();
    for (const ms of [-1, 1e9]) histogram.record(ms);
    expect(histogram.percentiles()?.p50).toBe(0.001);
    expect(histogram.percentiles()?.max).toBeGreaterThan(180_000);
  });
});
