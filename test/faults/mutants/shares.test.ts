import { describe, expect, it } from 'vitest';
import { mutants } from './mutants.ts';
import { parseShare, takeShare } from './shares.ts';

describe('shares of the mutants', () => {
  const names = mutants.map(({ name }) => name);

  it.each([1, 8, 20])('contain each mutant exactly once when there are %i', (count) => {
    const shares = Array.from({ length: count }, (_, index) =>
      takeShare(names, parseShare(`${index + 1}/${count}`)),
    );
    expect(shares.flat().toSorted()).toEqual(names.toSorted());
    for (const share of shares) expect(share.length).toBeLessThan(names.length / count + 1);
  });

  it('are chosen alike for the same sources', () => {
    expect(parseShare('auto/1000', ['a', 'b'])).toEqual(parseShare('auto/1000', ['a', 'b']));
  });

  it('each get a turn as the sources change', () => {
    const chosen = Array.from(
      { length: 100 },
      (_, edit) => parseShare('auto/8', ['unchanged', `edit ${edit}`]).number,
    );
    expect(new Set(chosen)).toEqual(new Set([1, 2, 3, 4, 5, 6, 7, 8]));
  });

  it.each(['0/8', '9/8', '8', 'auto/0', 'auto'])('cannot be named "%s"', (text) => {
    expect(() => parseShare(text)).toThrow(`or auto/8, not "${text}"`);
  });
});
