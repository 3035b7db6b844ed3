import { expect, it } from 'vitest';
import { timeWords } from '../../../client/console/time-words.ts';

it('a time of another day is told with its day: pages are open for long, and records are old', () => {
  const at = new Date(2026, 2, 4, 5, 6, 7, 8).getTime();
  expect(timeWords(at, at + 3_600_000)).toBe('05:06:07.008');
  expect(timeWords(at, at + 86_400_000)).toBe('2026-03-04 05:06:07.008');
});
