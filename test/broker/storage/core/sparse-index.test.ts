import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { SparseIndex } from '../../../../broker/storage/core/sparse-index.ts';

describe('SparseIndex', () => {
  it('never points past the target batch, even if it started mid-segment', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.record({ bytes: fc.integer({ min: 61, max: 90_000 }), time: fc.nat(1000) })),
        fc.nat(),
        fc.nat(1000),
        fc.nat(5),
        (batches, wanted, timestamp, begunAt) => {
          const front = new SparseIndex();
          let index = front;
          const placed: { position: number; time: number }[] = [];
          let position = 0;
          for (const [at, { bytes, time }] of batches.entries()) {
            if (at === begunAt) index = SparseIndex.startingAt(position);
            index.add({ baseOffset: at, position, bytes, maxTimestamp: time });
            placed.push({ position, time });
            position += bytes;
          }
          if (index !== front) index.prepend(front);
          expect([index.indexedFrom, index.indexedTo]).toEqual([0, position]);
          expect(index.largestTimestamp).toBe(Math.max(-1, ...placed.map(({ time }) => time)));
          const at = batches.length === 0 ? 0 : wanted % batches.length;
          const found = index.floor(at);
          if (placed[at] !== undefined)
            expect(found?.position).toBeLessThanOrEqual(placed[at].position);
          const first = placed.find(({ time }) => time >= timestamp);
          const byTime = index.floorByTimestamp(timestamp);
          if (first !== undefined) expect(byTime?.position).toBeLessThanOrEqual(first.position);
        },
      ),
    );
  });
});
