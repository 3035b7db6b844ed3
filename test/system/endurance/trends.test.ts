import { describe, expect, it } from 'vitest';
import { judgeTrend } from './trends.ts';

const isLevel = (sample: (minute: number) => number): boolean =>
  judgeTrend(
    Array.from({ length: 60 }, (_, minute) => sample(minute)),
    { by: 'lowest', noise: 1 },
  ).isLevel;

describe('judgeTrend', () => {
  it('accepts a warm-up followed by a sawtooth', () => {
    expect(isLevel((minute) => Math.min(100, 10 * minute) + 30 * (minute % 7))).toBe(true);
  });

  it('finds a slow leak beneath a sawtooth', () => {
    expect(isLevel((minute) => 100 + minute + 30 * (minute % 5))).toBe(false);
  });

  it('does not pass a figure that could not be measured', () => {
    expect(isLevel(() => Number.NaN)).toBe(false);
    expect(judgeTrend([], { by: 'median', noise: 1 }).isLevel).toBe(false);
  });
});
