import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { hashKey } from '../../../../broker/storage/cleaner/offset-map-builder.ts';

/** The sixteenth of a 1,024-slot map in which probing for this hash starts. */
function mapRegion(hash: Buffer): number {
  return (hash.readUInt32LE(0) % 1_024) >>> 6;
}

describe('hashKey', () => {
  it('spreads keys that were chosen to cluster under unsalted SHA-256', () => {
    const tried = Array.from({ length: 8_000 }, (_, at) => Buffer.from(`key-${at}`));
    const picked = tried.filter(
      (key) => mapRegion(createHash('sha256').update(key).digest()) === 0,
    );
    // The chance that 500 random keys hit only half of the regions is below 2^-400.
    expect(new Set(picked.map((key) => mapRegion(hashKey(key)))).size).toBeGreaterThan(8);
  });
});
