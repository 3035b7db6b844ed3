import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { bucketStartMs, LatencyBuckets } from '../../../bench/harness/latency-buckets.ts';

describe('LatencyBuckets', () => {
  test('records a latency in a bucket that contains it and is under 5% wide', () => {
    fc.assert(
      fc.property(fc.double({ min: 0.001, max: 1e6, noNaN: true }), (ms) => {
        const counted = new LatencyBuckets();
        counted.record(ms);
        const [[bucket, count] = [0, 0]] = counted.all;
        expect(count).toBe(1);
        // Allow for rounding in the logarithm.
        expect(bucketStartMs(bucket)).toBeLessThanOrEqual(ms * 1.000001);
        expect(bucketStartMs(bucket + 1)).toBeGreaterThanOrEqual(ms * 0.999999);
        expect(bucketStartMs(bucket + 1) / bucketStartMs(bucket)).toBeLessThan(1.05);
      }),
    );
  });

  test('merges counts and lists buckets in ascending order of latency', () => {
    const counted = new LatencyBuckets();
    for (const ms of [4, 0.5, 4]) counted.record(ms);
    counted.add(counted.all);
    expect(counted.all.map(([, count]) => count)).toEqual([2, 4]);
  });
});
