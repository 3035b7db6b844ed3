/**
 * Validates a produced batch before it is appended (rules corrupt-batches, forbidden-batches and
 * invalid-sequences). This covers the header and checksum. The broker then checks the records with
 * `validateRecords`.
 *
 * Producers may set only the codec and the transactional attribute. The base offset and leader
 * epoch that they send are overwritten.
 */
import { limits } from '../model/limits/limits.ts';
import type { TopicSettings } from '../model/settings/topic-settings.ts';
import { type BatchError, batchError } from './batch-error.ts';
import { type BatchHeader, crcMatches, readBatchHeader } from './batch-header.ts';
import { attributeBits, batchHeaderBytes, minRecordBytes } from './batch-layout.ts';
import { decompressionLimit } from './compression/codecs.ts';
import { isTransactional } from './control-batch.ts';
import type { RecordSummary } from './open-batch.ts';

export const checksumMismatch = batchError('CORRUPT_BATCH', 'record batch checksum mismatch');

/** Checks that the bytes hold exactly one valid batch, and returns its header. Never throws. */
export function checkProducedBatch(bytes: Buffer, maxBytes: number): BatchHeader | BatchError {
  if (bytes.length > maxBytes) {
    return batchError(
      'RECORD_TOO_LARGE',
      `batch of ${bytes.length} bytes exceeds ${describeSizeLimit(maxBytes)}`,
    );
  }
  const header = readBatchHeader(bytes, 0);
  if (header.kind === 'error') return header;
  if (header.kind === 'torn') {
    return batchError('CORRUPT_BATCH', `incomplete batch: expected ${header.bytesNeeded} bytes`);
  }
  if (header.byteLength !== bytes.length) {
    return batchError(
      'CORRUPT_BATCH',
      'unexpected bytes after the record batch; expected exactly one batch',
    );
  }
  if (!crcMatches(bytes, header)) return checksumMismatch;
  return (
    checkRecordCount(header) ??
    checkAttributes(header) ??
    checkProducer(header) ??
    checkBaseTimestamp(header) ??
    header
  );
}

function checkRecordCount(header: BatchHeader): BatchError | undefined {
  // Rejects an impossible count before any work is spent on decompression.
  const maxBytes = decompressionLimit(header.byteLength - batchHeaderBytes);
  if (header.recordCount * minRecordBytes > maxBytes) {
    return batchError(
      'CORRUPT_BATCH',
      `${header.recordCount} records cannot fit in the decompression limit of ${maxBytes} bytes`,
    );
  }
  if (header.recordCount > 0 && header.recordCount === header.lastOffsetDelta + 1) return undefined;
  return batchError(
    'INVALID_RECORD',
    `record count ${header.recordCount} is inconsistent with last offset delta ${header.lastOffsetDelta}`,
  );
}

function checkAttributes(header: BatchHeader): BatchError | undefined {
  const { attributes } = header;
  if ((attributes & attributeBits.control) !== 0) {
    return batchError('INVALID_RECORD', 'a client may not write control batches');
  }
  if (isTransactional(header) && header.producerId < 0) {
    return batchError('INVALID_RECORD', 'a transactional batch needs a producer ID');
  }
  if ((attributes & attributeBits.logAppendTime) !== 0) {
    return batchError('INVALID_RECORD', 'a client may not set the log append time attribute');
  }
  if ((attributes & ~(attributeBits.codec | attributeBits.transactional)) !== 0) {
    return batchError('INVALID_RECORD', `unknown batch attributes 0x${attributes.toString(16)}`);
  }
  return undefined;
}

/** With producer ID -1, the epoch and sequence are ignored, since Kafka clients differ on them. */
function checkProducer(header: BatchHeader): BatchError | undefined {
  if (header.producerId === -1) return undefined;
  if (header.producerId >= 0 && header.producerEpoch >= 0 && header.baseSequence >= 0) {
    return undefined;
  }
  return batchError(
    'INVALID_RECORD',
    `producer ID ${header.producerId}, epoch ${header.producerEpoch} and sequence ${header.baseSequence} must not be negative`,
  );
}

function checkBaseTimestamp({ baseTimestamp }: BatchHeader): BatchError | undefined {
  return baseTimestamp < -1
    ? batchError('INVALID_TIMESTAMP', 'batch timestamp is negative')
    : undefined;
}

/** Names the limit that a batch has exceeded. Raising the topic's setting helps only up to the brokers' own. */
export function describeSizeLimit(maxBytes: number): string {
  return maxBytes < limits.maxBatchBytes
    ? `the topic's max.message.bytes of ${maxBytes}`
    : `the brokers' limit of ${maxBytes} bytes, which a higher max.message.bytes does not raise`;
}

export type TimestampLimits = Partial<
  Pick<TopicSettings, 'maxTimestampAheadMs' | 'maxTimestampBehindMs'>
>;

/** Rejects records whose create time is further from the clock than their topic allows. */
export function checkTimestamps(
  { minTimestamp, maxTimestamp }: Pick<RecordSummary, 'minTimestamp' | 'maxTimestamp'>,
  {
    maxTimestampAheadMs = limits.maxTimestampAheadMs,
    maxTimestampBehindMs = Infinity,
  }: TimestampLimits,
  nowMs: number,
): BatchError | undefined {
  if (maxTimestamp - nowMs > maxTimestampAheadMs)
    return timestampError(
      maxTimestamp,
      nowMs,
      `message.timestamp.after.max.ms=${maxTimestampAheadMs}`,
    );
  if (nowMs - minTimestamp > maxTimestampBehindMs)
    return timestampError(
      minTimestamp,
      nowMs,
      `message.timestamp.before.max.ms=${maxTimestampBehindMs}`,
    );
  return undefined;
}

function timestampError(timestamp: number, nowMs: number, limit: string): BatchError {
  const distance = `${Math.ceil(Math.abs(timestamp - nowMs))} ms ${timestamp > nowMs ? 'ahead of' : 'behind'}`;
  return batchError(
    'INVALID_TIMESTAMP',
    `timestamp ${timestamp} is ${distance} this broker's clock, but the topic has ${limit}; check the producer's and the broker's clocks`,
  );
}

/** Rejects a job that retention would delete before it is due. A batch ages from its newest record. */
export function checkDelay(
  { maxDueMs, maxTimestamp }: Pick<RecordSummary, 'maxDueMs' | 'maxTimestamp'>,
  {
    maxJobAgeMs = Infinity,
    usesLogAppendTime,
  }: Partial<Pick<TopicSettings, 'maxJobAgeMs' | 'usesLogAppendTime'>>,
  nowMs: number,
): BatchError | undefined {
  const delayMs = maxDueMs - (usesLogAppendTime || maxTimestamp < 0 ? nowMs : maxTimestamp);
  if (maxDueMs <= nowMs || delayMs <= maxJobAgeMs) return undefined;
  return batchError(
    'INVALID_RECORD',
    `a job is due ${Math.ceil(delayMs)} ms after its timestamp, but the topic keeps jobs for at most ${maxJobAgeMs} ms; shorten the delay, or raise the topic's retention.ms or queue.retention.extension.ms`,
  );
}

/** The error for a record without a key in a compacted topic, where it would stay for ever. */
export function missingKeyError(topic: string): BatchError {
  return batchError('INVALID_RECORD', `topic "${topic}" is compacted, so every record needs a key`);
}
