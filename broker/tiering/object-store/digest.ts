import { createHash } from 'node:crypto';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';

const sliceBytes = 1024 * 1024;

/** The digest of an object, in Base64. Hashes in slices, so that a large one delays no request. */
export async function digest(
  algorithm: 'md5' | 'sha256',
  parts: readonly Uint8Array[],
): Promise<string> {
  const hash = createHash(algorithm);
  const lane = schedulerOf(nodeClock).background;
  for (const part of parts)
    for (let at = 0; at < part.length; at += sliceBytes) {
      if (lane.mustYield()) await lane.yield();
      hash.update(part.subarray(at, at + sliceBytes));
    }
  return hash.digest('base64');
}
