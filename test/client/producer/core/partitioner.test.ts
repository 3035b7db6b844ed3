import * as fc from 'fast-check';
import { Partitioners } from 'kafkajs';
import { describe, expect, it } from 'vitest';
import {
  murmur2,
  partitionForKey,
  StickyPartition,
} from '../../../../client/producer/core/partitioner.ts';

describe('key partitioning', () => {
  it("matches the Java client's murmur2 test vectors", () => {
    const vectors: readonly (readonly [string, number])[] = [
      ['21', -973932308],
      ['foobar', -790332482],
      ['a-little-bit-long-string', -985981536],
      ['a-little-bit-longer-string', -1486304829],
      ['lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8', -58897971],
    ];
    for (const [text, hash] of vectors) expect(murmur2(Buffer.from(text))).toBe(hash);
    expect(murmur2(Buffer.from([97, 98, 99]))).toBe(479470107);
  });

  it('chooses the same partition as kafkajs', async () => {
    const kafkajs = Partitioners.DefaultPartitioner();
    const bytes = fc.uint8Array({ maxLength: 70 });
    await fc.assert(
      fc.property(bytes, fc.integer({ min: 1, max: 1000 }), (key, count) => {
        const partitionMetadata = Array.from({ length: count }, (_, partitionId) => ({
          partitionErrorCode: 0,
          partitionId,
          leader: 1,
          replicas: [1],
          isr: [1],
        }));
        const message = { key: Buffer.from(key), value: null };
        const expected = kafkajs({ topic: 't', partitionMetadata, message });
        return partitionForKey(key, count) === expected;
      }),
    );
  });

  it('treats a string and its UTF-8 bytes alike at any length', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'grapheme', maxLength: 600 }), (key) => {
        expect(partitionForKey(key, 97)).toBe(partitionForKey(Buffer.from(key), 97));
      }),
    );
  });
});

describe('sticky partitioner', () => {
  const evenly = (count: number, randomInt: number) => ({
    count,
    randomInt: () => randomInt,
    backlogBytes: () => 0,
  });

  it("switches only when the current partition's batch is closed", () => {
    const sticky = new StickyPartition();
    const first = sticky.pick(4, () => 5);
    expect(sticky.pick(4, () => 5)).toBe(first);
    sticky.switchFrom((first + 1) % 4, evenly(4, 5));
    expect(sticky.pick(4, () => 5)).toBe(first);
    sticky.switchFrom(first, evenly(4, 5));
    expect(sticky.pick(4, () => 5)).not.toBe(first);
  });

  it('stays within the partition count when it shrinks', () => {
    const sticky = new StickyPartition();
    expect(sticky.pick(8, () => 7)).toBe(7);
    expect(sticky.pick(2, () => 7)).toBeLessThan(2);
    sticky.switchFrom(1, evenly(1, 3));
    expect(sticky.pick(1, () => 3)).toBe(0);
  });

  it('eventually picks every partition when none has a backlog', async () => {
    const sticky = new StickyPartition();
    const seen = new Set<number>();
    let at = sticky.pick(7, () => 0);
    for (const randomInt of await fc.sample(fc.nat(), { seed: 1, numRuns: 200 })) {
      sticky.switchFrom(at, evenly(7, randomInt));
      at = sticky.pick(7, () => 0);
      seen.add(at);
    }
    expect(seen.size).toBe(7);
  });

  it('avoids the partitions of a stalled leader', async () => {
    const leaders = 3;
    await fc.assert(
      fc.property(
        fc.integer({ min: leaders, max: 60 }),
        fc.nat(),
        fc.nat({ max: leaders - 1 }),
        (count, randomInt, stalled) => {
          const sticky = new StickyPartition();
          const from = sticky.pick(count, () => randomInt);
          const backlogBytes = (partition: number) =>
            partition % leaders === stalled ? 1_000 : 10;
          sticky.switchFrom(from, {
            count,
            randomInt: () => randomInt,
            backlogBytes,
          });
          const next = sticky.pick(count, () => randomInt);
          return next !== from && (next % leaders !== stalled || count === leaders);
        },
      ),
    );
  });
});
