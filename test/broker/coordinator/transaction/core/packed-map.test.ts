import { describe, expect, it } from 'vitest';
import { PackedMap } from '../../../../../broker/coordinator/transaction/core/packed-map.ts';
import { SeededRandom } from '../../../../../tools/testing/virtual/seeded-random.ts';
import { liveBufferBytes } from '../../../../support/live-heap.ts';

const bytes = (text: string) => Buffer.from(text);

describe('PackedMap', () => {
  it.each([16, 256, 8_192])('agrees with a map as it grows and shrinks, in pages of %i', (page) => {
    const random = new SeededRandom(page);
    const map = new PackedMap(page);
    const model = new Map<string, string>();
    for (const deletesInTen of [2, 9, 1, 10]) {
      for (let step = 0; step < 1_000; step++) {
        const key = `sink-${random.below(300)}`;
        expect(map.get(bytes(key))?.toString()).toBe(model.get(key));
        const value = random.below(10) < deletesInTen ? undefined : 'v'.repeat(random.below(200));
        if (value === undefined) map.delete(bytes(key));
        else map.set(bytes(key), bytes(value));
        if (value === undefined) model.delete(key);
        else model.set(key, value);
      }
      const after = 'sink-15';
      const expected = [...model]
        .filter(([key]) => key > after)
        .sort(([a], [b]) => (a < b ? -1 : 1));
      expect(Array.from(map.entriesAfter(bytes(after)), (entry) => entry.map(String))).toEqual(
        expected,
      );
      expect(map.size).toBe(model.size);
    }
  });

  it('yields each lasting entry once while others come and go', () => {
    const map = new PackedMap(64);
    const lasting = Array.from({ length: 100 }, (_, at) => `k${100 + at}`);
    for (const key of lasting)
      for (const each of [key, `${key}-old`]) map.set(bytes(each), bytes('v'));
    const seen: string[] = [];
    for (const [key] of map.entriesAfter(bytes(''))) {
      const other = lasting[(seen.push(String(key)) * 37) % 100];
      map.delete(bytes(`${other}-old`));
      map.set(bytes(`${other}-new`), bytes('v'));
    }
    expect(seen.filter((key) => !key.includes('-'))).toEqual(lasting);
  });

  it('takes little more memory than its entries, also after most are deleted', {
    tags: 'slow',
  }, () => {
    const before = liveBufferBytes();
    const map = new PackedMap();
    const keyAt = (at: number) => bytes(String(1_000_000 + at));
    for (let at = 0; at < 100_000; at++) map.set(keyAt(at), Buffer.alloc(89));
    expect((liveBufferBytes() - before) / map.size).toBeLessThan(120);
    for (let at = 0; at < 100_000; at++) if (at % 50 > 0) map.delete(keyAt(at));
    expect((liveBufferBytes() - before) / map.size).toBeLessThan(200);
  });
});
