/** Reads offsets from the headers of batches that have already been validated. */
import { invariant } from '../../proto/model/invariant.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { batchPrefixBytes, layout } from '../../proto/records/batch-layout.ts';
import { readInt64 } from '../../proto/records/int64.ts';

/** The exclusive end offset of the last batch in the last buffer. */
export function endOffsetOf(buffers: readonly Buffer[]): Offset {
  const last = buffers.at(-1);
  invariant(
    last !== undefined && last.length > 0,
    'cannot compute the end offset of an empty list of batches',
  );
  let at = 0;
  let end = 0;
  while (at < last.length) {
    const base = readInt64(last, at + layout.baseOffset);
    invariant(base !== undefined, 'the base offset of a stored batch must be a safe integer');
    end = base + last.readInt32BE(at + layout.lastOffsetDelta) + 1;
    at += batchPrefixBytes + last.readInt32BE(at + layout.batchLength);
  }
  return offset(end);
}

/** The base offset of the first of these batches. */
export function baseOffsetOf(batches: Buffer): Offset {
  const base = readInt64(batches, layout.baseOffset);
  invariant(base !== undefined, 'the base offset of a stored batch must be a safe integer');
  return offset(base);
}
