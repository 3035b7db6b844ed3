/** The hash by which compaction knows a key: 128 bits of SHA-256, so that nobody can choose two keys alike. */
import { createHash, randomBytes } from 'node:crypto';
import { keyHashBytes } from './core/offset-map.ts';

/**
 * Without it a few tries for each key put all into one run of the map's slots, which every search then walks.
 * Not from the port: no hash leaves the process, and what a pass decides does not depend on the slots.
 */
const salt = randomBytes(16);

export function hashKey(key: Uint8Array): Buffer {
  return createHash('sha256').update(salt).update(key).digest().subarray(0, keyHashBytes);
}
