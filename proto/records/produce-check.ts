/**
 * What a broker asks of a batch before it appends it (rows F14, F15, F16). Records stay unread:
 * their structure is the reader's to check, and the error is then the reader's.
 *
 * A producer may not mark a batch as transactional or control, may not claim the broker's timestamp,
 * and sets no bit whose meaning is unknown here. Base offset and leader epoch are overwritten, so
 * what a client wrote there does not matter.
 */
import { limits } from '../model/limits.ts';
import { type BatchError, batchError } from './batch-fault.ts';
import { type BatchHeader, crcMatches, readBatchHeader } from './batch-header.ts';
import { attributeBits, batchHeaderBytes, minRecordBytes } from './batch-layout.ts';
import { decompressionLimit } from './compression/codecs.ts';

export interface ProduceLimits {
  /** `max.message.bytes` of the topic, for the batch as it was sent. */
  readonly maxBatchBytes: number;
  /** The wall clock, against timestamps in the future. */
  readonly nowMs: number;
}

/** The one batch that fills `bytes` from `at` to `end`, or why it is refused. Never throws. */
export function checkProducedBatch(
  bytes: Buffer,
  span: { readonly at: number; readonly end: number },
  rules: ProduceLimits,
): BatchHeader | BatchError {
  if (span.end - span.at > rules.maxBatchBytes) {
    return batchError(
      'RECORD_TOO_LARGE',
      `a batch of ${span.end - span.at} bytes; the topic takes ${rules.maxBatchBytes}`,
    );
  }
  const header = readBatchHeader(bytes, span.at, span.end);
  if (header.kind === 'error') return header;
  if (header.kind === 'torn') {
    return batchError('CORRUPT_BATCH', `a batch cut short: it needs ${header.bytesNeeded} bytes`);
  }
  if (header.byteLength !== span.end - span.at) {
    return batchError('CORRUPT_BATCH', 'bytes follow the batch');
  }
  if (!crcMatches(bytes, header)) return batchError('CORRUPT_BATCH', 'the checksum differs');
  return (
    countFault(header) ??
    attributeFault(header) ??
    producerFault(header) ??
    timeFault(header, rules) ??
    header
  );
}

function countFault(header: BatchHeader): BatchError | undefined {
  // Nobody here unpacks them, and each takes an offset: a few bytes must not use up billions of those.
  const bytesMax = decompressionLimit(header.byteLength - batchHeaderBytes);
  if (header.recordCount * minRecordBytes > bytesMax) {
    return batchError(
      'CORRUPT_BATCH',
      `${header.recordCount} records do not fit ${bytesMax} bytes`,
    );
  }
  if (header.recordCount > 0 && header.recordCount === header.lastOffsetDelta + 1) return undefined;
  return batchError(
    'INVALID_RECORD',
    `${header.recordCount} records with a last offset delta of ${header.lastOffsetDelta}`,
  );
}

function attributeFault(header: BatchHeader): BatchError | undefined {
  const { attributes } = header;
  if ((attributes & attributeBits.control) !== 0) {
    return batchError('INVALID_RECORD', 'a client may not write control batches');
  }
  if ((attributes & attributeBits.transactional) !== 0) {
    return batchError('INVALID_RECORD', 'a transactional batch without a transaction');
  }
  if ((attributes & attributeBits.logAppendTime) !== 0) {
    return batchError('INVALID_RECORD', 'a client may not claim log append time');
  }
  if ((attributes & ~attributeBits.codec) !== 0) {
    return batchError('INVALID_RECORD', `unknown attributes 0x${attributes.toString(16)}`);
  }
  return undefined;
}

/** Kafka's clients disagree on what epoch and sequence say beside the producer id -1; it is unused. */
function producerFault(header: BatchHeader): BatchError | undefined {
  if (header.producerId === -1) return undefined;
  if (header.producerId >= 0 && header.producerEpoch >= 0 && header.baseSequence >= 0) {
    return undefined;
  }
  return batchError(
    'INVALID_RECORD',
    `producer id ${header.producerId}, epoch ${header.producerEpoch}, sequence ${header.baseSequence}`,
  );
}

function secondsOf(ms: number): string {
  return `${Math.round(ms / 1000)} s`;
}

function timeFault(header: BatchHeader, rules: ProduceLimits): BatchError | undefined {
  const { baseTimestamp: first, maxTimestamp: latest } = header;
  if (first < -1 || latest < -1) return batchError('INVALID_TIMESTAMP', 'a negative timestamp');
  // Kafka's broker puts it right, so some encoders leave it unset. Here retention and reads by time rest on it.
  if (latest < first) {
    return batchError(
      'INVALID_TIMESTAMP',
      `the largest timestamp of the batch is ${latest}, below its first, ${first}: expected that of its newest record`,
    );
  }
  if (latest <= rules.nowMs + limits.maxTimestampAheadMs) return undefined;
  const [ahead, most] = [latest - rules.nowMs, limits.maxTimestampAheadMs].map(secondsOf);
  return batchError(
    'INVALID_TIMESTAMP',
    `timestamp ${latest} is ${ahead} ahead of this broker's clock, ${most} at most: one of the two clocks may be wrong`,
  );
}
