import { expect, it } from 'vitest';
import { lagWords } from '../../../../client/console/core/words.ts';

it('a lag that is not known is not told as none', () => {
  expect(lagWords(['2', '1000'])).toBe('1,002 records behind');
  expect(lagWords(['2', null])).toBe('at least 2 records behind');
  expect(lagWords(['0', null])).toBe('lag not known');
  expect(lagWords([])).toBe('0 records behind');
});
