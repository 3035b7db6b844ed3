import { describe, expect, it } from 'vitest';
import { LatencyHistogram } from '../../../../tools/bench/load/latency-histogram.ts';

describe('LatencyHistogram', () => {
  it('gives the percentiles of several processes together, within 1%', () => {
    const [odd, even] = [new LatencyHistogram(), new LatencyHistogram()];
    for (let ms = 1; ms <= 1_000; ms++) (ms % 2 === 0 ? even : odd).record(ms);
    const found = LatencyHistogram.merge([odd.counts, even.counts]).percentiles();
    const exact = { p50: 500, p90: 900, p99: 990, max: 1_000 };
    for (const [name, ms] of Object.entries(exact))
      expect(Math.abs((found[name] ?? 0) / ms - 1)).toBeLessThan(0.01);
  });

  it.each([
    [0, []],
    [19, ['max']],
    [281, ['p50', 'p90', 'max']],
    [1_000, ['p50', 'p90', 'p99', 'max']],
    [10_000, ['p50', 'p90', 'p99', 'p999', 'max']],
  ])('gives only the percentiles that %i latencies can support', (count, names) => {
    const histogram = new LatencyHistogram();
    for (let at = 0; at < count; at++) histogram.record(1);
    expect(Object.keys(histogram.percentiles())).toEqual(names);
  });

  it('keeps latencies that are outside its range', () => {
    const histogram = new LatencyHistogram();
    for (let at = 0; at < 10; at++) for (const ms of [-1, 1e9]) histogram.record(ms);
    expect(histogram.percentiles()['p50']).toBe(0.001);
    expect(histogram.percentiles()['max']).toBeGreaterThan(180_000);
  });
});
