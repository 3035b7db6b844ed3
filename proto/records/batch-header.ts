/**
 * Reads and stamps batch headers without decoding any records.
 *
 * A `BatchHeader` guarantees that:
 * - the whole batch lies within the buffer, from `at` to `at + byteLength`;
 * - all its numbers, including the last offset, are safe integers;
 * - 0 <= recordCount <= lastOffsetDelta + 1, since compaction leaves gaps and empty batches.
 *
 * `readBatchHeader` does not verify the checksum. Use `crcMatches` or `nextBatch` for that.
 */

import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import { type LeaderEpoch, type Offset, offset } from '../model/offset.ts';
import { type BatchError, batchError } from './batch-error.ts';
import {
  attributeBits,
  batchHeaderBytes,
  batchMagic,
  batchPrefixBytes,
  layout,
  minRecordBytes,
} from './batch-layout.ts';
import { viewOf } from './byte-view.ts';
import { type CompressionId, isCompressionId } from './compression-id.ts';
import { crc32c } from './crc32c.ts';
import { readInt64, writeInt64 } from './int64.ts';

export interface BatchHeader {
  readonly kind: 'batch';
  /** Position of the batch in the bytes it was read from. */
  readonly at: number;
  /** The size of the batch, including its header. */
  readonly byteLength: number;
  readonly baseOffset: Offset;
  /** Inclusive. Compaction does not change it, even if it removes the last record. */
  readonly lastOffset: Offset;
  readonly lastOffsetDelta: number;
  /** -1 or whatever a client wrote, until a leader has stamped the batch. */
  readonly leaderEpoch: number;
  readonly crc: number;
  readonly attributes: number;
  readonly compression: CompressionId;
  readonly baseTimestamp: number;
  readonly maxTimestamp: number;
  /** -1: the producer is not idempotent. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly recordCount: number;
}

/** The bytes end inside the batch: a torn tail of a file, or an unfinished message. */
export interface TornBatch {
  readonly kind: 'torn';
  readonly at: number;
  /** The batch's full size, or the header size if even the length field is incomplete. */
  readonly bytesNeeded: number;
}

/** Reads the header of the batch at byte `at`, never reading at or beyond `end`. */
export function readBatchHeader(
  bytes: Buffer,
  at: number,
  end: number = bytes.length,
): BatchHeader | TornBatch | BatchError {
  if (end - at < layout.leaderEpoch) return { kind: 'torn', at, bytesNeeded: batchHeaderBytes };
  const byteLength = bytes.readInt32BE(at + layout.batchLength) + batchPrefixBytes;
  if (byteLength < batchHeaderBytes || byteLength > limits.maxBatchBytes) {
    return batchError('CORRUPT_BATCH', `invalid batch length of ${byteLength} bytes`);
  }
  // Check the magic byte first, because other format versions have different fields after it.
  if (end - at > layout.magic && bytes[at + layout.magic] !== batchMagic) {
    return batchError(
      'CORRUPT_BATCH',
      `unsupported magic byte ${bytes[at + layout.magic]}; expected 2`,
    );
  }
  if (byteLength > end - at) return { kind: 'torn', at, bytesNeeded: byteLength };
  return readWholeHeader(bytes, at, byteLength);
}

export function crcMatches(bytes: Buffer, header: BatchHeader): boolean {
  const covered = viewOf(
    bytes,
    header.at + layout.attributes,
    header.byteLength - layout.attributes,
  );
  return crc32c(covered) === header.crc;
}

function readWholeHeader(bytes: Buffer, at: number, byteLength: number): BatchHeader | BatchError {
  const baseOffset = readInt64(bytes, at + layout.baseOffset);
  const lastOffsetDelta = bytes.readInt32BE(at + layout.lastOffsetDelta);
  const recordCount = bytes.readInt32BE(at + layout.recordCount);
  const baseTimestamp = readInt64(bytes, at + layout.baseTimestamp);
  const maxTimestamp = readInt64(bytes, at + layout.maxTimestamp);
  const producerId = readInt64(bytes, at + layout.producerId);
  const attributes = bytes.readUInt16BE(at + layout.attributes);
  const compression = attributes & attributeBits.codec;

  if (baseOffset === undefined || baseOffset < 0)
    return corrupt('batch base offset is out of range');
  if (producerId === undefined) return corrupt('batch producer ID is out of range');
  if (baseTimestamp === undefined || maxTimestamp === undefined) {
    return batchError('INVALID_TIMESTAMP', 'batch timestamp exceeds 2^53 - 1');
  }
  if (lastOffsetDelta < 0) return corrupt(`last offset delta ${lastOffsetDelta} is negative`);
  if (!Number.isSafeInteger(baseOffset + lastOffsetDelta + 1)) {
    return corrupt('batch last offset is out of range');
  }
  if (recordCount < 0 || recordCount > lastOffsetDelta + 1) {
    return corrupt(
      `record count ${recordCount} is inconsistent with last offset delta ${lastOffsetDelta}`,
    );
  }
  if (!isCompressionId(compression)) {
    return batchError('UNSUPPORTED_COMPRESSION', `unknown compression codec ${compression}`);
  }
  if (compression === 0 && recordCount * minRecordBytes > byteLength - batchHeaderBytes) {
    return corrupt(`${recordCount} records cannot fit in a batch of ${byteLength} bytes`);
  }
  return {
    kind: 'batch',
    at,
    byteLength,
    baseOffset: offset(baseOffset),
    lastOffset: offset(baseOffset + lastOffsetDelta),
    lastOffsetDelta,
    leaderEpoch: bytes.readInt32BE(at + layout.leaderEpoch),
    crc: bytes.readUInt32BE(at + layout.crc),
    attributes,
    compression,
    baseTimestamp,
    maxTimestamp,
    producerId,
    producerEpoch: bytes.readInt16BE(at + layout.producerEpoch),
    baseSequence: bytes.readInt32BE(at + layout.baseSequence),
    recordCount,
  };
}

function corrupt(reason: string): BatchError {
  return batchError('CORRUPT_BATCH', reason);
}

/** There are no more bytes. */
export interface ScanEnd {
  readonly kind: 'end';
}

/** A corrupt batch, unlike a torn one, cannot be explained by a partial write or read. */
export interface DamagedBatch {
  readonly kind: 'damaged';
  readonly at: number;
  readonly error: BatchError;
}

export type ScanStep = BatchHeader | TornBatch | DamagedBatch | ScanEnd;

const scanEnd: ScanEnd = { kind: 'end' };

/**
 * Reads and verifies one of several consecutive batches. The next starts at `at + byteLength`. A
 * corrupt length can look like a torn batch, so file readers must also check what follows.
 */
export function nextBatch(bytes: Buffer, at: number, end: number = bytes.length): ScanStep {
  if (at >= end) return scanEnd;
  const header = readBatchHeader(bytes, at, end);
  switch (header.kind) {
    case 'torn':
      return header;
    case 'error':
      return { kind: 'damaged', at, error: header };
    case 'batch':
      if (crcMatches(bytes, header)) return header;
      return {
        kind: 'damaged',
        at,
        error: batchError('CORRUPT_BATCH', 'record batch checksum mismatch'),
      };
  }
}

/** The fields that the leader assigns on append. */
export interface BatchStamp {
  readonly baseOffset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

/** Stamps the batch in place. The checksum does not cover these fields, so it stays valid. */
export function stampBatch(bytes: Buffer, at: number, stamp: BatchStamp): void {
  writeInt64(bytes, stamp.baseOffset, at + layout.baseOffset);
  bytes.writeInt32BE(stamp.leaderEpoch, at + layout.leaderEpoch);
}

/** Replaces the attributes of a whole batch in place, and updates its checksum. */
export function setAttributes(batch: Buffer, attributes: number): Buffer {
  batch.writeUInt16BE(attributes, layout.attributes);
  return withCrc(batch);
}

/** Updates the checksum of a whole batch in place. */
export function withCrc(batch: Buffer): Buffer {
  batch.writeUInt32BE(crc32c(batch.subarray(layout.attributes)), layout.crc);
  return batch;
}

/** The headers of consecutive batches that have already been validated. */
export function* batchHeaders(batches: Buffer): Generator<BatchHeader> {
  for (let at = 0; at < batches.length;) {
    const header = readBatchHeader(batches, at);
    invariant(header.kind === 'batch', 'a validated batch must have a valid header');
    yield header;
    at += header.byteLength;
  }
}

/**
 * Sets a batch's max timestamp in place and returns the new header. With `isAppendTime`, readers use
 * it as the timestamp of every record. This recomputes the checksum, so verify the old one first.
 */
export function stampTimestamp(
  bytes: Buffer,
  header: BatchHeader,
  maxTimestamp: number,
  isAppendTime: boolean,
): BatchHeader {
  const { at, byteLength } = header;
  const attributes = header.attributes | (isAppendTime ? attributeBits.logAppendTime : 0);
  bytes.writeUInt16BE(attributes, at + layout.attributes);
  writeInt64(bytes, maxTimestamp, at + layout.maxTimestamp);
  const crc = crc32c(bytes.subarray(at + layout.attributes, at + byteLength));
  bytes.writeUInt32BE(crc, at + layout.crc);
  return { ...header, attributes, maxTimestamp, crc };
}
