import { expect, it } from 'vitest';
import { formatFigure, median, percentile } from '../../../../tools/lib/report/figures.ts';

it('summarizes samples by nearest rank, and shows a missing figure as a dash', () => {
  expect([0, 50, 99].map((percent) => percentile([5, 1, 3], percent))).toEqual([1, 3, 5]);
  expect([median([5, 1, 3]), median([4, 1])]).toEqual([3, 2.5]);
  expect([123_456, 0.12345, median([]), undefined].map(formatFigure)).toEqual([
    '123,000',
    '0.123',
    '–',
    '–',
  ]);
});
