/** A batch bears whatever producer id its sender likes, and every replica has to find it again. */
import { expect, test } from 'vitest';
import {
  PackedProducerTable,
  packProducers,
} from '../../../../broker/storage/core/packed-producers.ts';

const count = 1_000;

test.each([
  ['are counted up', (at: number) => 2 * at],
  ['fall from the greatest', (at: number) => Number.MAX_SAFE_INTEGER - 1 - 2 * at],
  ['have two equal halves', (at: number) => at * 2 ** 32 + at],
])('a producer is found without reading all others where ids %s', (_, idAt) => {
  const entries = Array.from({ length: count }, (_entry, at) => {
    return { producerId: idAt(at), epoch: at, lastTimestamp: 0, batches: [] };
  });
  const { bytes } = packProducers(entries);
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
