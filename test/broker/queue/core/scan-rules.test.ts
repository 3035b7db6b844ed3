import { describe, expect, it } from 'vitest';
import { followsRules, offsetsToRescan } from '../../../../broker/queue/core/scan-rules.ts';

const run = { count: 1, attempts: 0, abandonments: 0, suspectLimit: 0, delivery: 0 };
const block = {
  block: 1,
  runs: [
    { ...run, index: 0, dueMs: 5, keyHash: 7 },
    { ...run, index: 1, dueMs: 0, keyHash: 7 },
    { ...run, index: 2, dueMs: 5, keyHash: 0, count: 2 },
  ],
};

describe('a block that does not say under which settings it was written', () => {
  it.each([
    ['none', false, []],
    ['none', true, [257]],
    ['key', false, [258, 259]],
    ['key', true, [257, 258, 259]],
  ] as const)(
    'is revised with order %s and delays %s, by reading only the jobs that may lack something',
    (order, delays, offsets) => {
      const rules = { order, delays, readUncommitted: false };
      expect(followsRules({}, rules)).toBe(false);
      expect(offsetsToRescan(block, rules)).toEqual(offsets);
    },
  );
});
