import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  type CompactionInput,
  groupSegments,
  planCompaction,
  shouldRetainRecord,
} from '../../../../broker/storage/core/compaction-policy.ts';

describe('planCompaction', () => {
  const settings = { minDirtyRatio: 0.5, minLagMs: 100, deleteRetentionMs: 0, segmentBytes: 100 };
  const segment = (at: number, bytes = 100) => ({
    baseOffset: at * 10,
    endOffset: at * 10 + 10,
    bytes,
    largestTimestamp: at,
  });
  const input: CompactionInput = {
    segments: [segment(0), segment(1), segment(2), segment(3)],
    highWatermark: 40,
    flushedTo: 40,
    cleanedTo: 0,
    nextHorizonMs: -1,
    mayDropTombstones: true,
    nowMs: 1000,
  };

  it('includes the sealed, flushed segments below the high watermark', () => {
    expect(planCompaction(settings, input)?.end).toBe(40);
    expect(planCompaction(settings, { ...input, highWatermark: 39 })?.end).toBe(30);
    expect(planCompaction(settings, { ...input, flushedTo: 20 })?.end).toBe(20);
    expect(planCompaction(settings, { ...input, segments: [] })).toBeUndefined();
  });

  it('stops at the first segment younger than the minimum lag', () => {
    expect(planCompaction(settings, { ...input, nowMs: 101 })?.end).toBe(20);
  });

  it('waits for the minimum dirty ratio unless tombstones are due', () => {
    const mostlyClean = { ...input, cleanedTo: 30 };
    expect(planCompaction(settings, mostlyClean)).toBeUndefined();
    expect(planCompaction(settings, { ...mostlyClean, nextHorizonMs: 1000 })?.end).toBe(40);
    expect(planCompaction(settings, { ...mostlyClean, nextHorizonMs: 1001 })).toBeUndefined();
    const withheld = { ...mostlyClean, nextHorizonMs: 1000, mayDropTombstones: false };
    expect(planCompaction(settings, withheld)).toBeUndefined();
  });
});

describe('groupSegments', () => {
  it('puts each segment in exactly one group, within the size limit', async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: 1, max: 150 }), { maxLength: 30 }), (sizes) => {
        const groups = groupSegments(
          sizes.map((bytes) => ({ bytes })),
          100,
        );
        expect(groups.flatMap(([from, to]) => sizes.slice(from, to))).toEqual(sizes);
        for (const [from, to] of groups) {
          const bytes = sizes.slice(from, to).reduce((sum, item) => sum + item, 0);
          expect(to - from === 1 || bytes <= 100).toBe(true);
        }
      }),
    );
  });
});

describe('shouldRetainRecord', () => {
  const pass = { mapEnd: 100, horizonMs: undefined, nowMs: 50, mayDropTombstones: true };

  it.each([
    ['keeps the latest record of a key', { offset: 5, newest: 5, isTombstone: false }, {}, true],
    ['drops a superseded record', { offset: 5, newest: 6, isTombstone: false }, {}, false],
    [
      'keeps a record whose key is not in the map',
      { offset: 5, newest: undefined, isTombstone: false },
      {},
      true,
    ],
    [
      'keeps a record past the end of the map',
      { offset: 100, newest: 120, isTombstone: false },
      {},
      true,
    ],
    ['keeps a tombstone without a horizon', { offset: 5, newest: 5, isTombstone: true }, {}, true],
    [
      'keeps a tombstone before its horizon',
      { offset: 5, newest: 5, isTombstone: true },
      { horizonMs: 51 },
      true,
    ],
    [
      'drops a tombstone at its horizon',
      { offset: 5, newest: 5, isTombstone: true },
      { horizonMs: 50 },
      false,
    ],
    [
      'keeps a tombstone that some replica may not have',
      { offset: 5, newest: 5, isTombstone: true },
      { horizonMs: 50, mayDropTombstones: false },
      true,
    ],
  ])('%s', (_what, record, change, isRetained) => {
    expect(shouldRetainRecord(record, { ...pass, ...change })).toBe(isRetained);
  });
});
