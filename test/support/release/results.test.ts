import { describe, expect, it } from 'vitest';
import { countSeeds, type StepResult, summarize } from './results.ts';

const passed: StepResult = { status: 'passed', commit: 'abc', seconds: 60 };

function summarizeWith(second: StepResult | undefined) {
  const suites = [{ name: 'soak', steps: [{ name: 'first' }, { name: 'second' }] }];
  const { table, isComplete } = summarize(
    suites,
    { first: passed, ...(second && { second }) },
    'abc',
  );
  return [table.split('\n').at(-1), isComplete];
}

describe('the table of a release run', () => {
  it('is complete once every step has passed on the current commit', () => {
    expect(summarizeWith(passed)).toEqual(['| soak | passed | abc | 2 | 1 |', true]);
  });

  it.each([
    [{ ...passed, status: 'skipped' }, '| soak | SKIPPED second | abc | 2 | 1 |'],
    [{ ...passed, status: 'failed' }, '| soak | FAILED second | abc | 2 | 1 |'],
    [{ ...passed, hasFailedBefore: true }, '| soak | FAILED ONCE second | abc | 2 | 1 |'],
    [{ ...passed, commit: 'old' }, '| soak | passed | abc, old (earlier) | 2 | 1 |'],
    [undefined, '| soak | 1 of 2 not run | abc | 1 | 1 |'],
  ] as const)('is incomplete after %j, and says why', (second, row) => {
    expect(summarizeWith(second)).toEqual([row, false]);
  });
});

it('counts the single seeds and the ranges that searches report', () => {
  const output = ['seeds 100..149: all hold', '  3\tseed 9: elsewhere', 'seed 7: 5 acknowledged'];
  expect(countSeeds(output.join('\n'))).toBe(51);
});
