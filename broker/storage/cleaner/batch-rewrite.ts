/**
 * Rewrites a batch with fewer records. Its offset range, producer and sequences never change, so
 * the log stays free of gaps even if the batch ends up empty.
 *
 * When a tombstone is first retained, its batch gets a delete horizon (Kafka's attribute bit 6).
 * The base timestamp then holds the time at which the tombstones may be dropped, and the records'
 * timestamp deltas are rebased on it.
 */

import { limits } from '../../../proto/model/limits/limits.ts';
import { type BatchHeader, withCrc } from '../../../proto/records/batch-header.ts';
import {
  attributeBits,
  batchHeaderBytes,
  batchPrefixBytes,
  layout,
} from '../../../proto/records/batch-layout.ts';
import { ByteReader } from '../../../proto/records/byte-reader.ts';
import { decompressionLimit } from '../../../proto/records/compression/codecs.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';
import type { RecordSpan } from '../../../proto/records/record-cursor.ts';
import { sizeOfVarint, writeVarint, writeVarlong } from '../../../proto/records/varint.ts';
import type { ByteRange } from '../core/sip-hash.ts';
import type { BatchCodec } from './batch-codec.ts';
import { mayPauseAt, type Pausable } from './throttled-scan.ts';

/** The time at which the batch's tombstones may be dropped, if it has been set. */
export function readDeleteHorizon(header: BatchHeader): number | undefined {
  const isSet = (header.attributes & attributeBits.deleteHorizon) !== 0;
  return isSet ? header.baseTimestamp : undefined;
}

/** Returns the batch without records, keeping its offset range, producer and sequences. */
export function stripRecords(chunk: Buffer, header: BatchHeader): Buffer {
  const bytes = Buffer.from(chunk.subarray(header.at, header.at + batchHeaderBytes));
  bytes.writeInt32BE(batchHeaderBytes - batchPrefixBytes, layout.batchLength);
  bytes.writeInt16BE(header.attributes & attributeBits.hadTombstones, layout.attributes);
  bytes.writeInt32BE(0, layout.recordCount);
  return withCrc(bytes);
}

export interface RecordsToKeep {
  /** Positioned before the first record. */
  readonly records: RawRecords;
  /** For each record, 1 if it is kept. */
  readonly retained: Uint8Array;
  /** The delete horizon to set, if any. */
  readonly horizonMs: number | undefined;
}

/** Returns undefined if the result would be too large, or a timestamp cannot be rebased. */
export function* rewriteBatch(
  chunk: Buffer,
  header: BatchHeader,
  keep: RecordsToKeep,
  codec: BatchCodec,
): Pausable<Buffer | undefined> {
  const kept = yield* copyRetainedRecords(header, keep);
  if (kept === undefined) return undefined;
  const compressed = yield* codec.compress({ bytes: kept.bytes, compression: header.compression });
  // The remaining records may compress so well that readers would reject them as a decompression
  // bomb.
  const useCompressed =
    compressed !== undefined &&
    compressed.length < kept.bytes.length &&
    kept.bytes.length <= decompressionLimit(compressed.length);
  const records = useCompressed ? compressed : kept.bytes;
  if (batchHeaderBytes + records.length > limits.maxBatchBytes) return undefined;

  const bytes = Buffer.allocUnsafe(batchHeaderBytes + records.length);
  chunk.copy(bytes, 0, header.at, header.at + batchHeaderBytes);
  bytes.set(records, batchHeaderBytes);
  bytes.writeInt32BE(bytes.length - batchPrefixBytes, layout.batchLength);
  let attributes = useCompressed ? header.attributes : header.attributes & ~attributeBits.codec;
  if (keep.horizonMs !== undefined) {
    attributes |= attributeBits.deleteHorizon;
    writeInt64(bytes, keep.horizonMs, layout.baseTimestamp);
  }
  bytes.writeUInt16BE(attributes, layout.attributes);
  bytes.writeInt32BE(kept.count, layout.recordCount);
  return withCrc(bytes);
}

/** The maximum size of a record's length, attributes, timestamp delta and offset delta. */
const maxRecordPrefixBytes = 5 + 1 + 10 + 5;

function* copyRetainedRecords(
  header: BatchHeader,
  keep: RecordsToKeep,
): Pausable<{ readonly bytes: Buffer; readonly count: number } | undefined> {
  const { records, retained, horizonMs } = keep;
  const joined: Buffer[] = [];
  const slices: Buffer[] = [];
  let count = 0;
  for (let index = 0; records.next(); index++) {
    if (mayPauseAt(index)) {
      // Concatenate incrementally, since millions of slices at once would block the event loop.
      joined.push(Buffer.concat(slices.splice(0)));
      yield;
    }
    if (retained[index] !== 1) continue;
    count++;
    if (horizonMs === undefined) {
      slices.push(records.bytes.subarray(records.start, records.end));
      continue;
    }
    const timestampDelta = header.baseTimestamp + records.timestampDelta - horizonMs;
    // Record timestamps have no lower limit, so the new delta may be out of range.
    if (!Number.isSafeInteger(timestampDelta)) return undefined;
    slices.push(encodeRecordPrefix(records, timestampDelta));
    slices.push(records.bytes.subarray(records.bodyAt, records.end));
  }
  return { bytes: Buffer.concat(joined.concat(slices)), count };
}

/** Encodes the fields before the record's key, with a new timestamp delta. */
function encodeRecordPrefix(records: RawRecords, timestampDelta: number): Buffer {
  const fields = Buffer.alloc(maxRecordPrefixBytes);
  const deltaEnd = writeVarlong(fields, timestampDelta, 1);
  const end = writeVarint(fields, records.offsetDelta, deltaEnd);
  const length = end + records.end - records.bodyAt;
  const prefix = Buffer.alloc(sizeOfVarint(length) + end);
  const at = writeVarint(prefix, length, 0);
  fields.copy(prefix, at, 0, end);
  return prefix;
}

/**
 * A cursor over the byte ranges of a batch's records and the few fields that compaction needs, so
 * that records can be copied without re-encoding. They must have passed `validateRecords`.
 */
export class RawRecords {
  readonly bytes: Buffer;
  /** Where the record begins, its length included. */
  start = 0;
  /** The position of the key length. From here on, the bytes do not depend on the batch header. */
  bodyAt = 0;
  /** Exclusive. */
  end: number;
  timestampDelta = 0;
  offsetDelta = 0;
  isTombstone = false;
  readonly #reader: ByteReader;
  #keyAt = 0;
  #keyLength = -1;
  #remaining: number;

  constructor(span: RecordSpan, count: number) {
    this.bytes = span.bytes;
    this.end = span.from;
    this.#reader = new ByteReader(span.bytes, span.from, span.to);
    this.#remaining = count;
  }

  /** Moves to the next record; false after the last. */
  next(): boolean {
    if (this.#remaining === 0) return false;
    this.#remaining--;
    const reader = this.#reader;
    this.start = this.end;
    reader.at = this.start;
    const length = reader.varint();
    this.end = reader.at + length;
    reader.at++; // The attributes of a record are unused.
    this.timestampDelta = reader.varlong();
    this.offsetDelta = reader.varint();
    this.bodyAt = reader.at;
    this.#keyLength = reader.varint();
    this.#keyAt = reader.at;
    if (this.#keyLength > 0) reader.at += this.#keyLength;
    this.isTombstone = reader.varint() === -1 && this.#keyLength >= 0;
    return true;
  }

  key(): ByteRange | undefined {
    if (this.#keyLength < 0) return undefined;
    return { bytes: this.bytes, from: this.#keyAt, to: this.#keyAt + this.#keyLength };
  }
}
