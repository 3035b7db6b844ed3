import { describe, expect, it } from 'vitest';
import { Claims, formatValue } from '../../../../../tools/demo/lessons/harness/claims.ts';

describe('checks in a demo lesson', () => {
  it('passes only if there is at least one claim and all hold', () => {
    const claims = new Claims();
    expect(claims.hold).toBe(false);
    claims.equals('nothing lost', 0, 0);
    expect(claims.hold).toBe(true);
    claims.equals('nothing doubled', 1, 0);
    expect(claims.hold).toBe(false);
    expect(claims.all.map(({ holds }) => holds)).toEqual([true, false]);
  });

  it('puts the observed value into the sentence', () => {
    const claims = new Claims();
    for (const lost of [0, 1, 2]) claims.equals('It lost {record}.', lost, 0);
    claims.atMost('It took {} ms.', 12, 20);
    claims.atMost('It took {} ms.', 2_345, 5_000);
    claims.atLeast('It kept {record}.', 1_234, 1);
    expect(claims.all.map(({ claim }) => claim)).toEqual([
      'It lost no records.',
      'It lost 1 record.',
      'It lost 2 records.',
      'It took 12 ms.',
      'It took 2.3 s.',
      'It kept 1,234 records.',
    ]);
  });

  it('records the expected and the observed value', () => {
    const claims = new Claims();
    claims.equals('held by', [2, 3], [2, 3]);
    claims.atMost('gap', 12.345, 10);
    claims.atLeast('records', 5, 6);
    claims.between('times', 3, [2, 4]);
    expect(claims.all).toEqual([
      { claim: 'held by', expected: '2, 3', observed: '2, 3', holds: true },
      { claim: 'gap', expected: 'at most 10', observed: '12.3', holds: false },
      { claim: 'records', expected: 'at least 6', observed: '5', holds: false },
      { claim: 'times', expected: 'between 2 and 4', observed: '3', holds: true },
    ]);
  });

  it.each([Number.NaN, undefined])('fails numeric claims for the unmeasured value %s', (value) => {
    const claims = new Claims();
    const figure = value ?? Number.NaN;
    claims.atMost('at most', figure, 10);
    claims.atLeast('at least', figure, 0);
    claims.between('between', figure, [0, 10]);
    expect(claims.all.some(({ holds }) => holds)).toBe(false);
  });

  it('compares lists in order and distinguishes an empty list from an empty string', () => {
    expect(formatValue([])).not.toBe(formatValue(['']));
    const claims = new Claims();
    claims.equals('order', ['a', 'b'], ['b', 'a']);
    expect(claims.hold).toBe(false);
  });
});
