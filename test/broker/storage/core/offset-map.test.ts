import { createHash } from 'node:crypto';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { OffsetMap } from '../../../../broker/storage/core/offset-map.ts';

const hashOf = (key: string): Buffer => createHash('sha256').update(key).digest().subarray(0, 16);

describe('OffsetMap', () => {
  it('behaves like a plain map until it is full', () => {
    const puts = fc.array(fc.tuple(fc.integer({ min: 0, max: 3000 }), fc.nat(1e9)), {
      maxLength: 4000,
    });
    fc.assert(
      fc.property(puts, (list) => {
        const map = new OffsetMap(2048 * 24);
        const model = new Map<number, number>();
        for (const [key, offset] of list) {
          const isTaken = map.put(hashOf(`k${key}`), offset);
          if (isTaken) model.set(key, Math.max(model.get(key) ?? -1, offset));
          else expect(model.size).toBe(1536);
        }
        expect(map.size).toBe(model.size);
        for (const [key, offset] of model) expect(map.get(hashOf(`k${key}`))).toBe(offset);
        expect(map.get(hashOf('never put'))).toBeUndefined();
      }),
      { numRuns: 20 },
    );
  });

  it('distinguishes hashes that differ only in the last byte', () => {
    const map = new OffsetMap(64 * 24);
    const item = Buffer.alloc(16, 7);
    const other = Buffer.from(item);
    other[15] = 8;
    map.put(item, 1);
    map.put(other, 2);
    expect([map.get(item), map.get(other)]).toEqual([1, 2]);
  });
});
