import { describe, expect, test } from 'vitest';
import { historyMs } from '../../../../../tools/console/web/core/partition-history.ts';
import { windowLabels, windowMs } from '../../../../../tools/console/web/core/time-window.ts';

describe('chart time window', () => {
  test('covers one to four times the observed span, up to the history limit', () => {
    for (let seenMs = 5_000; seenMs <= historyMs; seenMs += 1_000) {
      expect(windowMs(seenMs)).toBeGreaterThanOrEqual(seenMs);
      expect(windowMs(seenMs)).toBeLessThanOrEqual(4 * seenMs);
    }
    expect(windowMs(10 * historyMs)).toBe(historyMs);
  });

  test('labels the start, middle and end of the axis', () => {
    expect(windowLabels(15_000)).toEqual(['15 s ago', '7.5 s', 'now']);
    expect(windowLabels(120_000)).toEqual(['2 min ago', '1 min', 'now']);
  });
});
