import { describe, expect, it } from 'vitest';
import { Run } from '../../../tools/bench/run.ts';
import { silent } from './results.ts';

/** Reports these speeds in turn, and then fails. */
function contender(...speeds: number[]) {
  return () => {
    const speed = speeds.shift();
    return speed === undefined ? Promise.reject(new Error('crashed')) : Promise.resolve({ speed });
  };
}

const speedsOf = (run: Run, row: string) => run.samplesOf(row).map(({ speed }) => speed);

describe('a benchmark run', () => {
  it('alternates the order, and reports the median of the ratios within rounds', async () => {
    const steps: string[] = [];
    const run = new Run('test', { ...silent, status: (step) => void steps.push(step) }, 'long');
    await run.measure(3, { a: contender(10, 20, 90), b: contender(5, 40, 30) });
    expect(steps.map((step) => step.at(-1)).join('')).toBe('abbaab');
    run.addRatio('a', 'ratio', 'speed', 'b');
    expect(run.finish({}).rows.map(({ summary }) => summary)).toEqual([
      { speed: { median: 20, min: 10, max: 90 }, ratio: { median: 2, min: 0.5, max: 3 } },
      { speed: { median: 30, min: 5, max: 40 } },
    ]);
  });

  it.each([
    ['long', [2, 3, 4]],
    ['short', [2, 3]],
  ] as const)('is invalid after a failed sample, and a %s one has %j', async (length, speeds) => {
    const run = new Run('test', silent, length);
    await run.measure(3, { a: contender(1), b: contender(2, 3, 4) });
    expect([speedsOf(run, 'a'), speedsOf(run, 'b')]).toEqual([[1], speeds]);
    expect(run.finish({})).toMatchObject({ valid: false, errors: ['a: crashed'] });
  });

  it.each([
    { speeds: [100, 100, 100], valid: true },
    { speeds: [50, 50, 100, 114], valid: true },
    { speeds: [1, 2, 1, 2, 1, 2, 1, 2, 1, 2], valid: false },
  ])('ends the warm-up after $speeds, valid: $valid', async ({ speeds, valid }) => {
    const run = new Run('test', silent, 'long');
    const a = contender(...speeds, 7);
    await run.warmUpUntilStable('speed', { a });
    expect(await a()).toEqual({ speed: 7 });
    expect(run.finish({})).toMatchObject({ valid, rows: [] });
  });
});
