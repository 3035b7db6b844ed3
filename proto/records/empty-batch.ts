/** Batches without records. Compaction leaves them so that a log's offsets have no gaps. */

import { type BatchHeader, withCrc } from './batch-header.ts';
import {
  attributeBits,
  batchHeaderBytes,
  batchMagic,
  batchPrefixBytes,
  layout,
} from './batch-layout.ts';
import { readInt64, writeInt64 } from './int64.ts';

/** An offset span without records, of one leader epoch. */
export interface EmptySpan {
  readonly baseOffset: number;
  /** Inclusive. */
  readonly lastOffset: number;
  readonly leaderEpoch: number;
  readonly maxTimestamp: number;
  /** Whether compaction removed a transaction marker from the span. */
  readonly hadMarkers?: boolean;
  /** Whether compaction dropped a tombstone from the span. */
  readonly hadTombstones?: boolean;
}

/** The delete horizon bit has no other meaning in an empty batch, and clients ignore it there. */
const hadMarkersAttributes = attributeBits.deleteHorizon;

/**
 * Whether this empty batch stands in for transaction markers. In the log that dropped them, no
 * earlier batch is transactional any more.
 */
export function replacesMarkers(header: Pick<BatchHeader, 'attributes' | 'recordCount'>): boolean {
  const attributes = header.attributes & ~attributeBits.hadTombstones;
  return header.recordCount === 0 && attributes === hadMarkersAttributes;
}

/** Whether compaction has dropped a tombstone from this batch, which may still have other records. */
export function hasDroppedTombstones({ attributes }: Pick<BatchHeader, 'attributes'>): boolean {
  return (attributes & attributeBits.hadTombstones) !== 0;
}

/** A batch without records and without a producer. */
export function emptyBatch(span: EmptySpan): Buffer {
  const bytes = Buffer.alloc(batchHeaderBytes);
  writeInt64(bytes, span.baseOffset, layout.baseOffset);
  bytes.writeInt32BE(batchHeaderBytes - batchPrefixBytes, layout.batchLength);
  bytes.writeInt32BE(span.leaderEpoch, layout.leaderEpoch);
  bytes[layout.magic] = batchMagic;
  const attributes =
    (span.hadMarkers === true ? hadMarkersAttributes : 0) |
    (span.hadTombstones === true ? attributeBits.hadTombstones : 0);
  bytes.writeUInt16BE(attributes, layout.attributes);
  bytes.writeInt32BE(span.lastOffset - span.baseOffset, layout.lastOffsetDelta);
  writeInt64(bytes, span.maxTimestamp, layout.baseTimestamp);
  writeInt64(bytes, span.maxTimestamp, layout.maxTimestamp);
  writeInt64(bytes, -1, layout.producerId);
  bytes.writeInt16BE(-1, layout.producerEpoch);
  bytes.writeInt32BE(-1, layout.baseSequence);
  return withCrc(bytes);
}

/** Returns a copy of an empty batch that starts at offset `from` within it. */
export function sliceEmptyBatch(batch: Buffer, from: number): Buffer {
  const bytes = Buffer.from(batch);
  const base = readInt64(bytes, layout.baseOffset) ?? from;
  const delta = bytes.readInt32BE(layout.lastOffsetDelta);
  writeInt64(bytes, from, layout.baseOffset);
  bytes.writeInt32BE(base + delta - from, layout.lastOffsetDelta);
  return withCrc(bytes);
}
