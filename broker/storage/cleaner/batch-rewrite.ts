/**
 * Batches as compaction leaves them. Base offset and last offset delta never change, so the batches of
 * a log still follow on each other without a gap, and sequences and producer stay with the span; what
 * goes is records. A batch may end up empty.
 *
 * When a mark of a deleted key is first kept, the batch gets a delete horizon (Kafka's attribute bit
 * 6): its base timestamp then says when its marks may go, and the deltas of its records follow suit.
 */
import { limits } from '../../../proto/model/limits.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import {
  attributeBits,
  batchHeaderBytes,
  batchPrefixBytes,
  layout,
} from '../../../proto/records/batch-layout.ts';
import { decompressionLimit, findCodec } from '../../../proto/records/compression/codecs.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';
import { sizeOfVarint, writeVarint, writeVarlong } from '../../../proto/records/varint.ts';
import { mayPauseAt, type Pausable } from '../segment-walk.ts';
import type { RawRecords } from './raw-records.ts';

/** When the marks in the batch may go; undefined until that was set. */
export function readDeleteHorizon(header: BatchHeader): number | undefined {
  const isSet = (header.attributes & attributeBits.deleteHorizon) !== 0;
  return isSet ? header.baseTimestamp : undefined;
}

/** The head of a batch alone: its span, its producer and its sequences without a record. */
export function stripRecords(chunk: Buffer, header: BatchHeader): Buffer {
  const bytes = Buffer.from(chunk.subarray(header.at, header.at + batchHeaderBytes));
  bytes.writeInt32BE(batchHeaderBytes - batchPrefixBytes, layout.batchLength);
  bytes.writeInt16BE(0, layout.attributes);
  bytes.writeInt32BE(0, layout.recordCount);
  return withCrc(bytes);
}

/** What becomes of the records of a batch. */
export interface RecordsToKeep {
  /** At the first record. */
  readonly records: RawRecords;
  /** For each record whether it stays. */
  readonly retained: readonly boolean[];
  /** Set for a batch that gets its horizon. */
  readonly horizonMs: number | undefined;
}

/** The batch with the records that stay; undefined if no batch can hold them like that. */
export function* rewriteBatch(
  chunk: Buffer,
  header: BatchHeader,
  keep: RecordsToKeep,
): Pausable<Buffer | undefined> {
  const kept = yield* keptRecords(header, keep);
  if (kept === undefined) return undefined;
  const codec = header.compression === 0 ? undefined : findCodec(header.compression);
  const packed = codec?.compress(kept.bytes);
  // What stays may pack so well that every reader would refuse it as a bomb.
  const isPacked =
    packed !== undefined &&
    packed.length < kept.bytes.length &&
    kept.bytes.length <= decompressionLimit(packed.length);
  const records = isPacked ? packed : kept.bytes;
  if (batchHeaderBytes + records.length > limits.maxBatchBytes) return undefined;

  const bytes = Buffer.allocUnsafe(batchHeaderBytes + records.length);
  chunk.copy(bytes, 0, header.at, header.at + batchHeaderBytes);
  bytes.set(records, batchHeaderBytes);
  bytes.writeInt32BE(bytes.length - batchPrefixBytes, layout.batchLength);
  let attributes = isPacked ? header.attributes : header.attributes & ~attributeBits.codec;
  if (keep.horizonMs !== undefined) {
    attributes |= attributeBits.deleteHorizon;
    writeInt64(bytes, keep.horizonMs, layout.baseTimestamp);
  }
  bytes.writeUInt16BE(attributes, layout.attributes);
  bytes.writeInt32BE(kept.count, layout.recordCount);
  return withCrc(bytes);
}

/** Length, attributes, timestamp delta and offset delta of a record, at most. */
const recordHeadBytesMax = 5 + 1 + 10 + 5;

function* keptRecords(
  header: BatchHeader,
  keep: RecordsToKeep,
): Pausable<{ readonly bytes: Buffer; readonly count: number } | undefined> {
  const { records, retained: stays, horizonMs } = keep;
  const joined: Buffer[] = [];
  const pieces: Buffer[] = [];
  let count = 0;
  for (let index = 0; records.next(); index++) {
    if (mayPauseAt(index)) {
      // Millions of pieces would take long to join at once.
      joined.push(Buffer.concat(pieces.splice(0)));
      yield;
    }
    if (stays[index] !== true) continue;
    count++;
    if (horizonMs === undefined) {
      pieces.push(records.bytes.subarray(records.start, records.end));
      continue;
    }
    const timestampDelta = header.baseTimestamp + records.timestampDelta - horizonMs;
    // No broker has looked at the timestamps of single records: one may lie too far back to be counted from there.
    if (!Number.isSafeInteger(timestampDelta)) return undefined;
    pieces.push(recordHead(records, timestampDelta));
    pieces.push(records.bytes.subarray(records.bodyAt, records.end));
  }
  return { bytes: Buffer.concat(joined.concat(pieces)), count };
}

/** What stands before the key of a record whose timestamp counts from another base. */
function recordHead(records: RawRecords, timestampDelta: number): Buffer {
  const fields = Buffer.alloc(recordHeadBytesMax);
  const deltaEnd = writeVarlong(fields, timestampDelta, 1);
  const end = writeVarint(fields, records.offsetDelta, deltaEnd);
  const length = end + records.end - records.bodyAt;
  const head = Buffer.alloc(sizeOfVarint(length) + end);
  const at = writeVarint(head, length, 0);
  fields.copy(head, at, 0, end);
  return head;
}

function withCrc(bytes: Buffer): Buffer {
  bytes.writeUInt32BE(crc32c(bytes.subarray(layout.attributes)), layout.crc);
  return bytes;
}
