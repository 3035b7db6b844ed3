import { describe, expect, test } from 'vitest';
import { Rounds } from '../../../bench/harness/rounds.ts';

function setUp() {
  const lines: string[] = [];
  const invalid: string[] = [];
  const rounds = new Rounds({
    progress: (line) => void lines.push(line),
    invalid: (reason) => void invalid.push(reason),
  });
  return { rounds, lines, invalid };
}

/** A contender that reports these speeds in turn, and then fails. */
function contender(...speeds: number[]) {
  return () => {
    const speed = speeds.shift();
    return speed === undefined ? Promise.reject(new Error('crashed')) : Promise.resolve({ speed });
  };
}

describe('Rounds', () => {
  test('alternates the order and reports the median of the ratios within rounds', async () => {
    const { rounds, lines } = setUp();
    await rounds.measure(3, { a: contender(10, 20, 90), b: contender(5, 40, 30) });
    expect(lines.map((line) => line[0]).join('')).toBe('abbaab');
    rounds.addRatio('ratio', 'a_speed', 'b_speed');
    expect(rounds.summarize().figures).toEqual({ a_speed: 20, b_speed: 30, ratio: 2 });
  });

  test('invalidates the run but measures the others when a contender fails', async () => {
    const { rounds, invalid } = setUp();
    await rounds.measure(3, { a: contender(1), b: contender(2, 3, 4) });
    expect(rounds.summarize().samples).toEqual({ a_speed: [1], b_speed: [2, 3, 4] });
    expect(invalid).toEqual(['a failed in round 2/3: Error: crashed']);
  });

  test.each([
    { speeds: [100, 100, 100], isValid: true },
    { speeds: [50, 50, 100, 114], isValid: true },
    { speeds: [10, 20, 30, 40, 50, 60], isValid: false },
  ])('ends the warm-up after $speeds, valid: $isValid', async ({ speeds, isValid }) => {
    const { rounds, lines, invalid } = setUp();
    await rounds.warmUpUntilStable('speed', { a: contender(...speeds, 60) });
    expect(lines).toHaveLength(speeds.length);
    expect(invalid).toHaveLength(isValid ? 0 : 1);
  });
});
