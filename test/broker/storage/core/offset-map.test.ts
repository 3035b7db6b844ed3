import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { OffsetMap } from '../../../../broker/storage/core/offset-map.ts';

const secret = Int32Array.of(1, 2, 3, 4);
const keyOf = (text: string) => ({ bytes: Buffer.from(text), from: 0, to: text.length });

describe('OffsetMap', () => {
  it('behaves like a plain map with room for one key per 20 bytes', async () => {
    const keys = fc.array(fc.nat(300).map(String), { minLength: 300, maxLength: 400 });
    await fc.assert(
      fc.property(keys, fc.constantFrom(0, 2 ** 52), (list, baseOffset) => {
        const map = new OffsetMap({ maxBytes: 100 * 20, maxKeys: list.length }, secret);
        const model = new Map<string, number>();
        for (const [at, key] of list.entries()) {
          const fits = model.has(key) || model.size < 100;
          expect(map.put(keyOf(key), baseOffset + at)).toBe(fits);
          if (fits) model.set(key, baseOffset + at);
        }
        expect(list.map((key) => map.get(keyOf(key)))).toEqual(list.map((key) => model.get(key)));
      }),
      { numRuns: 10 },
    );
  });

  it('counts as full when an offset is too far from the first to be stored', () => {
    const map = new OffsetMap({ maxBytes: 1e4, maxKeys: 2 }, secret);
    const offsets = [0, 2 ** 31 - 2, 2 ** 31 - 1];
    expect(offsets.map((offset) => map.put(keyOf(''), offset))).toEqual([true, true, false]);
    expect(map.get(keyOf(''))).toBe(2 ** 31 - 2);
  });
});
