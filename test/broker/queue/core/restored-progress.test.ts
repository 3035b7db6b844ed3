import { describe, expect, it } from 'vitest';
import {
  toRestoredParts,
  toStoredBlocks,
} from '../../../../broker/queue/core/restored-progress.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';

const run = {
  index: 10,
  count: 5,
  attempts: 2,
  dueMs: 7,
  keyHash: 9,
  abandonments: 0,
  suspectLimit: 0,
  delivery: 0,
};
const positionOf = (start: number, scan: number) => ({
  startOffset: offset(start),
  scanOffset: offset(scan),
  scanEpoch: leaderEpoch(3),
  deadCount: 4,
});

describe('toRestoredParts', () => {
  it('splits a long list into consecutive parts that restore the same blocks', () => {
    const blocks = Array.from({ length: 2_500 }, (_, index) => ({ block: 2 * index, runs: [run] }));
    const parts = [...toRestoredParts(positionOf(10, 2e6), blocks.toReversed())];
    expect(parts.map(({ fromOffset, endOffset }) => [fromOffset, endOffset])).toEqual([
      [0, 512_000],
      [512_000, 1_024_000],
      [1_024_000, 2e6],
    ]);
    expect(parts.flatMap(toStoredBlocks)).toEqual(blocks);
  });

  it('frees held jobs, and leaves out those beyond the position', () => {
    const held = { ...run, delivery: 8, worker: 'gone', deadReason: 'failed' };
    const parts = [
      ...toRestoredParts(positionOf(11, 13), [
        { block: 0, runs: [held] },
        { block: 1, runs: [run] },
      ]),
    ];
    expect(parts.flatMap(toStoredBlocks)).toEqual([
      { block: 0, runs: [{ ...run, index: 11, count: 2 }] },
    ]);
  });
});

describe('toStoredBlocks', () => {
  const jobs = { offset: offset(10), count: 5, attempts: 0, dueMs: 0, keyHash: 0 };
  const part = {
    startOffset: offset(10),
    fromOffset: offset(0),
    endOffset: offset(300),
    leaderEpoch: leaderEpoch(0),
    deadCount: 0,
    jobs: [jobs],
  };

  it.each([
    ['begin inside a block', { fromOffset: offset(1) }],
    ['end before their start', { endOffset: offset(9), jobs: [] }],
    ['overlap', { jobs: [jobs, jobs] }],
    ['span two blocks', { jobs: [{ ...jobs, count: 250 }] }],
    ['pass their end', { endOffset: offset(14) }],
    ['have too many attempts', { jobs: [{ ...jobs, attempts: 256 }] }],
  ])('refuses jobs that %s', (_, changes) => {
    expect(() => toStoredBlocks({ ...part, ...changes })).toThrow('invalid queue progress');
  });
});
