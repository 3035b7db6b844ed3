import { expect, it } from 'vitest';
import { keepLargest } from '../../../broker/observability/metrics/replication-metrics.ts';

it('keeps the followers with the highest lag when there are too many series', () => {
  const lags = [0, 3, 0, 90_000, 1].map((ms, partition) => [{ partition }, ms] as const);
  expect(keepLargest(lags, 2).map(([{ partition }]) => partition)).toEqual([3, 1]);
  expect(keepLargest(lags, 5)).toEqual(lags);
});
