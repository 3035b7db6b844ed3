/**
 * Decides whether a produced batch may enter the log.
 *
 * The topic's settings and the clock may both have changed since a retried
 * batch was first written. They therefore reject only a batch that is certainly new (rule idempotent-producers).
 */

import { limits } from '../../../proto/model/limits/limits.ts';
import type { BatchError } from '../../../proto/records/batch-error.ts';
import { type BatchHeader, stampTimestamp } from '../../../proto/records/batch-header.ts';
import {
  checkDelay,
  checkProducedBatch,
  checksumMismatch,
  checkTimestamps,
  missingKeyError,
} from '../../../proto/records/produce-check.ts';
import type {
  Inspection,
  InspectionJob,
  UnreadableBatch,
} from '../../storage/compression/inspection.ts';
import type { HostedPartition } from '../hosted-partitions.ts';
import { isCertainlyNew } from './append-gate.ts';

/** Checks the size, header and checksum, which needs no decompression. */
export function validateHeader(
  batch: Buffer,
  { topic, replica }: HostedPartition,
): BatchHeader | BatchError {
  const span = { at: 0, end: batch.length };
  const strict = checkProducedBatch(batch, span, topic);
  if (strict.kind === 'batch') return strict;
  // Kafka's clients retry a corrupt batch, which helps only if it was damaged on the way.
  if (strict.code === 'CORRUPT_BATCH' && strict !== checksumMismatch)
    return { ...strict, code: 'INVALID_RECORD' };
  const lenient = checkProducedBatch(batch, span, limits);
  return lenient.kind === 'batch' && !isCertainlyNew(replica, lenient) ? lenient : strict;
}

/**
 * Accepts or rejects inspected records, and returns the header to append. Retention and timestamp
 * lookups rely on its max timestamp, which some Kafka clients get wrong, so that is corrected.
 */
export function acceptRecords(
  { bytes, header }: InspectionJob,
  inspection: Inspection,
  { topic, replica }: HostedPartition,
  nowMs: number,
): BatchHeader | UnreadableBatch {
  if (inspection.kind === 'error') {
    // The checksum matched, so the producer built the batch this way and a retry cannot help.
    return inspection.code === 'CORRUPT_BATCH'
      ? { ...inspection, code: 'INVALID_RECORD' }
      : inspection;
  }
  const error =
    (topic.usesLogAppendTime ? undefined : checkTimestamps(inspection, topic, nowMs)) ??
    checkDelay(inspection, topic, nowMs) ??
    (topic.compacts && inspection.hasKeylessRecord ? missingKeyError(topic.name) : undefined);
  if (error !== undefined && isCertainlyNew(replica, header)) return error;
  if (topic.usesLogAppendTime) return stampTimestamp(bytes, header, Math.floor(nowMs), true);
  const { maxTimestamp } = inspection;
  return maxTimestamp === header.maxTimestamp
    ? header
    : stampTimestamp(bytes, header, maxTimestamp, false);
}
