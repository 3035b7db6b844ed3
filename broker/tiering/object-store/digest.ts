import { createHash } from 'node:crypto';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { TimeSlice } from '../../../proto/runtime/time-slicing.ts';

const sliceBytes = 1024 * 1024;

/** The digest of an object, in Base64. Hashes in slices, so that a large one delays no request. */
export async function digest(
  algorithm: 'md5' | 'sha256',
  parts: readonly Uint8Array[],
): Promise<string> {
  const hash = createHash(algorithm);
  const slice = new TimeSlice(nodeClock, { maxBytes: sliceBytes });
  for (const part of parts)
    for (let at = 0; at < part.length; at += sliceBytes) {
      if (slice.isExhausted) await slice.yield();
      const bytes = part.subarray(at, at + sliceBytes);
      hash.update(bytes);
      slice.spend(1, bytes.length);
    }
  return hash.digest('base64');
}
