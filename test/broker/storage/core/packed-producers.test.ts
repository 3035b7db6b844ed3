import { describe, expect, it } from 'vitest';
import {
  noProducers,
  PackedProducerTable,
  type ProducerEntry,
  packProducers,
} from '../../../../broker/storage/core/packed-producers.ts';
import { shrinkToFit } from '../../../../proto/model/primitives/buffer-retention.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';

const count = 1_000;

function entryOf(producerId: number): ProducerEntry {
  return { producerId, epoch: 0, lastTimestamp: 0, batches: [] };
}

describe('PackedProducerTable', () => {
  it.each([
    ['ascend', (at: number) => 2 * at],
    ['descend from the maximum', (at: number) => Number.MAX_SAFE_INTEGER - 1 - 2 * at],
    ['have two equal halves', (at: number) => at * 2 ** 32 + at],
  ])('finds a producer without a linear scan when IDs %s', (_, idAt) => {
    const entries = Array.from({ length: count }, (_entry, at) => {
      return { producerId: idAt(at), epoch: at, lastTimestamp: 0, batches: [] };
    });
    // The table would copy a buffer from Node's pool, and reads of the copy would not be counted.
    const bytes = shrinkToFit(packProducers(entries).bytes);
    const read = bytes.readUInt32BE.bind(bytes);
    let reads = 0;
    bytes.readUInt32BE = (at) => {
      reads++;
      return read(at);
    };
    const producers = new PackedProducerTable({ count, bytes }, 1);
    expect(entries.map(({ producerId }) => producers.find(producerId))).toEqual(entries);
    expect(entries.flatMap(({ producerId }) => producers.find(producerId + 1) ?? [])).toEqual([]);
    expect(reads).toBeGreaterThan(count);
    expect(reads).toBeLessThan(50 * count);
  });

  it('reads released bytes only for a producer that it has', () => {
    const packed = packProducers(Array.from({ length: count }, (_, at) => entryOf(2 * at)));
    const producers = new PackedProducerTable(packed, 1);
    let reads = 0;
    producers.onSaved(() => {
      reads++;
      return packed.bytes;
    });
    producers.remove(2);
    producers.release();
    for (let at = 0; at < count; at++) expect(producers.find(2 * at + 1)).toBeUndefined();
    producers.removeOldest();
    producers.removeOldest();
    expect([reads, producers.cachedBytes]).toEqual([0, 0]);
    expect(producers.filterBytes).toBeLessThan(4 * count);
    expect([0, 2, 4, 6].map((id) => producers.find(id)?.producerId)).toEqual([
      undefined,
      undefined,
      undefined,
      6,
    ]);
    expect(reads).toBe(1);
  });

  it('agrees with a map through additions, removals and evictions', () => {
    const random = new SeededRandom('packed');
    const producers = new PackedProducerTable(noProducers, 1);
    const model = new Map<number, ProducerEntry>();
    for (let step = 0; step < 5_000; step++) {
      const id = random.below(300);
      expect(producers.find(id)?.lastTimestamp).toBe(model.get(id)?.lastTimestamp);
      producers.remove(id);
      model.delete(id);
      const entry = { ...entryOf(id), lastTimestamp: step };
      producers.add(entry);
      model.set(id, entry);
      if (model.size <= 100) continue;
      producers.removeOldest();
      model.delete([...model.keys()][0] ?? 0);
    }
    expect(Buffer.concat(producers.select(0).runs)).toEqual(
      packProducers([...model.values()]).bytes,
    );
    expect(producers.unsavedBytes).toBeLessThan(100 * 40);
  });
});
