/**
 * Looks for a good batch behind bad bytes. If there is one, the bad bytes are not just the torn end
 * of the last write (rule B4.15). Byte by byte, since damage may have hit a length field; it runs
 * only where a log is already known to be bad.
 *
 * So it meets the values of records too, which may look like batches. In doubt the answer is yes:
 * that costs a replica time, where a wrong no would cut what was acknowledged without a word.
 */

import { limits } from '../../proto/model/limits.ts';
import { crcMatches, readBatchHeader } from '../../proto/records/batch-header.ts';
import { batchHeaderBytes, batchMagic, layout } from '../../proto/records/batch-layout.ts';
import type { FileHandle } from '../../proto/runtime/file-system.ts';
import { readFully } from './segment-scan.ts';

/** Where to search, and above which offset a batch would belong to this log. */
export interface SearchRange {
  readonly from: number;
  readonly to: number;
  readonly offsetAbove: number;
}

const pieceBytes = 2 * limits.maxBatchBytes;

/** A segment never holds more offsets than this above its damage; guards against chance hits. */
const offsetSpanMax = 2 ** 31;

/**
 * Batches of a log do not overlap, so theirs are the bytes of one chunk at most. Heads in a value may
 * each claim megabytes, hundreds of gigabytes together.
 */
const checkedBytesMax = 8 * pieceBytes;

/** True if the range has a good batch, or more that look like one than can be checked. */
export async function mayHoldBatch(file: FileHandle, range: SearchRange): Promise<boolean> {
  // Pieces overlap by the largest batch, so that one is always seen whole.
  const step = pieceBytes - limits.maxBatchBytes;
  for (let start = range.from; start < range.to; start += step) {
    const chunk = Buffer.allocUnsafeSlow(Math.min(pieceBytes, range.to - start));
    const count = await readFully(file, chunk, start);
    if (searchPiece(chunk.subarray(0, count), Math.min(step, count), range.offsetAbove))
      return true;
  }
  return false;
}

function searchPiece(chunk: Buffer, to: number, offsetAbove: number): boolean {
  let checkedBytes = 0;
  for (let at = 0; at < to && at + batchHeaderBytes <= chunk.length; at++) {
    if (chunk[at + layout.magic] !== batchMagic) continue;
    const header = readBatchHeader(chunk, at);
    if (header.kind !== 'batch') continue;
    if (header.baseOffset < offsetAbove) continue;
    if (header.baseOffset > offsetAbove + offsetSpanMax) continue;
    checkedBytes += header.byteLength;
    if (checkedBytes > checkedBytesMax || crcMatches(chunk, header)) return true;
  }
  return false;
}
