/** Record batches with valid headers and checksums, whose records are just filler bytes. */
import { batchHeaderBytes, batchPrefixBytes, layout } from '../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';

export interface BatchOptions {
  readonly baseOffset: number;
  readonly count?: number;
  readonly epoch?: number;
  readonly timestamp?: number;
  readonly producerId?: number;
  readonly producerEpoch?: number;
  readonly baseSequence?: number;
  /** The size of the records section, which is filled with the byte `fill`. */
  readonly payload?: number;
  readonly fill?: number;
}

export function batch(options: BatchOptions): Buffer {
  const count = options.count ?? 1;
  const payload = Math.max(options.payload ?? 0, 7 * count);
  const bytes = Buffer.alloc(batchHeaderBytes + payload, options.fill ?? 0x61);
  writeInt64(bytes, options.baseOffset, layout.baseOffset);
  bytes.writeInt32BE(bytes.length - batchPrefixBytes, layout.batchLength);
  bytes.writeInt32BE(options.epoch ?? 0, layout.leaderEpoch);
  bytes[layout.magic] = 2;
  bytes.writeInt16BE(0, layout.attributes);
  bytes.writeInt32BE(count - 1, layout.lastOffsetDelta);
  writeInt64(bytes, options.timestamp ?? 1, layout.baseTimestamp);
  writeInt64(bytes, options.timestamp ?? 1, layout.maxTimestamp);
  writeInt64(bytes, options.producerId ?? -1, layout.producerId);
  bytes.writeInt16BE(options.producerEpoch ?? -1, layout.producerEpoch);
  bytes.writeInt32BE(options.baseSequence ?? -1, layout.baseSequence);
  bytes.writeInt32BE(count, layout.recordCount);
  bytes.writeUInt32BE(crc32c(bytes.subarray(layout.attributes)), layout.crc);
  return bytes;
}
