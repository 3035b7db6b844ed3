/**
 * Decompresses a batch and validates the structure of its records: lengths within bounds, minimal
 * varints, increasing offsets, the declared record count and no trailing bytes. Validating up front
 * means that a consumer gets either all of a batch's records or none.
 */
import { deliverAtHeader, parseDueMs } from '../model/coordination/delivery.ts';
import { type BatchError, batchError } from './batch-error.ts';
import type { BatchHeader } from './batch-header.ts';
import { layout } from './batch-layout.ts';
import { ByteReader } from './byte-reader.ts';
import { decompress } from './compression/codecs.ts';
import { matchesName, RecordCursor, type RecordSpan } from './record-cursor.ts';

/**
 * Returns a cursor over the records of a batch whose checksum `nextBatch` has verified. Codecs
 * other than gzip and zstd must first be loaded with `loadCompression`.
 */
export function openBatch(bytes: Buffer, header: BatchHeader): RecordCursor | BatchError {
  const span = validateRecords(bytes, header);
  return 'kind' in span ? span : new RecordCursor(header, span);
}

/** The uncompressed records of a valid batch. */
export interface ValidRecords extends RecordSpan, RecordSummary {}

/** What a topic's rules need to know about the records of a batch. */
export interface RecordSummary {
  /** The largest create time, or -1 if there is none. The header may state a different one. */
  readonly maxTimestamp: number;
  /** The smallest create time other than -1, which means none. Infinity if there is none. */
  readonly minTimestamp: number;
  readonly hasKeylessRecord: boolean;
  /** The latest time until which a record is delayed, or 0. */
  readonly maxDueMs: number;
}

/** Like `openBatch`, but returns the byte range. `maxBytes` lowers the decompression limit. */
export function validateRecords(
  bytes: Buffer,
  header: BatchHeader,
  maxBytes?: number,
): ValidRecords | BatchError {
  const from = header.at + layout.records;
  const to = header.at + header.byteLength;
  if (header.compression === 0) return walkRecords(header, bytes, from, to);
  const records = decompress(header.compression, bytes.subarray(from, to), maxBytes);
  return Buffer.isBuffer(records) ? walkRecords(header, records, 0, records.length) : records;
}

function walkRecords(
  header: BatchHeader,
  bytes: Buffer,
  from: number,
  to: number,
): ValidRecords | BatchError {
  const reader = new ByteReader(bytes, from, to);
  let lastDelta = -1;
  let maxTimestamp = -1;
  let minTimestamp = Infinity;
  let hasKeylessRecord = false;
  let maxDueMs = 0;
  for (let index = 0; index < header.recordCount; index++) {
    const length = reader.varint();
    const end = reader.at + length;
    if (length < 0 || end > to) reader.fail(`invalid record length ${length}`);
    else reader.end = end;

    if (reader.byte() !== 0) reader.fail('record attributes must be 0');
    const timestamp = header.baseTimestamp + reader.varlong();
    if (!Number.isSafeInteger(timestamp)) reader.fail('timestamp exceeds 2^53 - 1');
    const delta = reader.varint();
    if (!skipNullable(reader)) hasKeylessRecord = true;
    skipNullable(reader);
    const dueMs = checkHeaders(reader, bytes);
    if (dueMs > maxDueMs) maxDueMs = dueMs;

    if (reader.error !== undefined) return invalidRecord(index, reader.error);
    if (reader.at !== end) return invalidRecord(index, 'unexpected bytes after the headers');
    if (delta <= lastDelta || delta > header.lastOffsetDelta) {
      return invalidRecord(
        index,
        `offset delta ${delta} is out of order or out of range (previous: ${lastDelta})`,
      );
    }
    lastDelta = delta;
    if (timestamp > maxTimestamp) maxTimestamp = timestamp;
    if (timestamp < minTimestamp && timestamp !== -1) minTimestamp = timestamp;
    reader.end = to;
  }
  return reader.at === to
    ? { bytes, from, to, maxTimestamp, minTimestamp, hasKeylessRecord, maxDueMs }
    : invalidRecord(header.recordCount, 'unexpected bytes after the last record');
}

/** Validates a record's headers, and returns the due time that they state, or 0. */
function checkHeaders(reader: ByteReader, bytes: Buffer): number {
  const count = reader.varint();
  // A header takes at least two bytes, which bounds the untrusted count.
  if (count < 0 || count > (reader.end - reader.at) / 2) {
    reader.fail(`invalid header count ${count}`);
    return 0;
  }
  let dueMs = 0;
  for (let left = count; left > 0 && reader.error === undefined; left--) {
    const nameLength = reader.varint();
    const isDueTime = matchesName(deliverAtHeader, bytes, reader.at, nameLength);
    reader.skip(nameLength);
    const valueLength = reader.varint();
    if (isDueTime) dueMs = parseDueMs(bytes.subarray(reader.at, reader.at + valueLength));
    if (valueLength !== -1) reader.skip(valueLength);
  }
  return dueMs;
}

/** Skips a length-prefixed field. Returns false if it is null, which has a length of -1. */
function skipNullable(reader: ByteReader): boolean {
  const length = reader.varint();
  if (length !== -1) reader.skip(length);
  return length !== -1;
}

function invalidRecord(index: number, reason: string): BatchError {
  return batchError('INVALID_RECORD', `record ${index} of the batch: ${reason}`);
}
