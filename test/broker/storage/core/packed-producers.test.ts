import { describe, expect, it } from 'vitest';
import {
  PackedProducerTable,
  packProducers,
} from '../../../../broker/storage/core/packed-producers.ts';
import { shrinkToFit } from '../../../../proto/model/buffer-retention.ts';

const count = 1_000;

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
    const producers = new PackedProducerTable({ count, bytes });
    expect(entries.map(({ producerId }) => producers.find(producerId))).toEqual(entries);
    expect(entries.flatMap(({ producerId }) => producers.find(producerId + 1) ?? [])).toEqual([]);
    expect(reads).toBeGreaterThan(count);
    expect(reads).toBeLessThan(50 * count);
  });
});
