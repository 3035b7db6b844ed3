import { expect, it } from 'vitest';
import { type ComparedRecord, Comparison } from '../../../../tools/mirror/core/comparison.ts';

const base = {
  offset: 1,
  timestamp: 100,
  key: Buffer.from('k'),
  value: Buffer.from('v'),
  headers: [{ key: 'h', value: null }],
};
const compaction = { tombstoneCutoffMs: 50 };

function compare(
  rules: typeof compaction | undefined,
  ...pairs: (ComparedRecord | undefined)[][]
): string[] {
  const comparison = new Comparison(rules);
  for (const [source, mirror] of pairs) comparison.add(source, mirror);
  return comparison.differences.map(({ kind, offset }) => `${kind} ${offset}`);
}

it.each([
  { timestamp: 101 },
  { key: null },
  { value: Buffer.from('w') },
  { headers: [] },
  { headers: [{ key: 'h', value: Buffer.alloc(0) }] },
])('finds a record that differs in %j', (change) =>
  expect(compare(compaction, [base, { ...base, ...change }])).toEqual(['changed 1']),
);

it('accepts a record on one side only if compaction explains it', () => {
  const later = { ...base, offset: 2 };
  expect(compare(undefined, [base, undefined], [later, later])).toEqual(['missing 1']);
  expect(compare(compaction, [base, undefined], [later, later])).toEqual([]);
  expect(compare(compaction, [undefined, base])).toEqual(['extra 1']);
  expect(compare(compaction, [{ ...base, value: null }, undefined])).toEqual(['missing 1']);
  expect(compare(compaction, [{ ...base, value: null, timestamp: 10 }, undefined])).toEqual([]);
});
