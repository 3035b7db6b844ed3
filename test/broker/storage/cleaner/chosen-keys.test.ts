/** Keys whose slots lie side by side make each search of the map pass all of them. */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { hashKey } from '../../../../broker/storage/cleaner/offset-map-builder.ts';

/** In which sixteenth of a map of 1,024 slots the search for a hash begins. */
function partOf(hash: Buffer): number {
  return (hash.readUInt32LE(0) % 1_024) >>> 6;
}

test('keys that were picked for one part of the map are spread over it', () => {
  const tried = Array.from({ length: 8_000 }, (_, at) => Buffer.from(`key-${at}`));
  const picked = tried.filter((key) => partOf(createHash('sha256').update(key).digest()) === 0);
  // By chance 500 keys keep to half of the parts less than once in 2^400 runs.
  expect(new Set(picked.map((key) => partOf(hashKey(key)))).size).toBeGreaterThan(8);
});
