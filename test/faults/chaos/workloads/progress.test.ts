import { describe, expect, it } from 'vitest';
import { Progress } from './progress.ts';

describe('Progress', () => {
  it.each<[string, (second: number) => boolean, number]>([
    ['accepts short outages', (second) => second % 20 < 10, 0],
    ['rejects an activity that never succeeds', () => false, 1],
    ['rejects a trickle', (second) => second % 20 === 0, 1],
    ['rejects an activity that stops before the end', (second) => second < 500, 1],
  ])('%s', (_, isActive, violations) => {
    let second = 0;
    const progress = new Progress(['writes'], () => second * 1_000);
    for (; second < 600; second++) if (isActive(second)) progress.mark('writes');
    expect(progress.report().violations).toHaveLength(violations);
  });
});
