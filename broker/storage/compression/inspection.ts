/** The work of opening a batch or compressing records, as plain data in and out, so that any thread can do it. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import {
  type BatchError,
  type BatchErrorCode,
  batchError,
} from '../../../proto/records/batch-error.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { findCodec, loadCompression } from '../../../proto/records/compression/codecs.ts';
import { type CompressionId, compressionNames } from '../../../proto/records/compression-id.ts';
import { type RecordSummary, validateRecords } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';

export interface InspectionJob {
  /** Contains the batch at `header.at`. Its checksum has been verified. */
  readonly bytes: Buffer;
  readonly header: BatchHeader;
  /** Asks for the first record that is at or after both this offset and this timestamp. */
  readonly find?: TimedOffset;
  /** Asks for the uncompressed records. */
  readonly keepsRecords?: boolean;
}

export interface CompressionJob {
  readonly bytes: Buffer;
  readonly compression: CompressionId;
}

export interface TimedOffset {
  readonly offset: Offset;
  readonly timestamp: number;
}

export type Inspection = ValidBatch | UnreadableBatch;

interface ValidBatch extends RecordSummary {
  readonly kind: 'valid';
  readonly uncompressedBytes: number;
  readonly found: TimedOffset | undefined;
  /** Empty unless the job asked for them. */
  readonly records: Buffer;
}

export interface UnreadableBatch {
  readonly kind: 'error';
  /** OVERLOADED means that the worker failed, and says nothing about the batch. */
  readonly code: BatchErrorCode | 'OVERLOADED';
  readonly reason: string;
}

const noRecords = Buffer.alloc(0);

/** Decompresses at most `maxBytes` and validates every record. The codec must be loaded. */
export function inspectBatch(job: InspectionJob, maxBytes?: number): Inspection {
  const span = validateRecords(job.bytes, job.header, maxBytes);
  if ('kind' in span) return span;
  const found = job.find && findRecord(new RecordCursor(job.header, span), job.find);
  if (!job.keepsRecords) findCodec(job.header.compression)?.discard?.(span.bytes);
  return {
    kind: 'valid',
    maxTimestamp: span.maxTimestamp,
    minTimestamp: span.minTimestamp,
    hasKeylessRecord: span.hasKeylessRecord,
    maxDueMs: span.maxDueMs,
    uncompressedBytes: span.to - span.from,
    found,
    records: job.keepsRecords ? span.bytes.subarray(span.from, span.to) : noRecords,
  };
}

/** Returns undefined if the codec is `none` or is not loaded. */
export function compressRecords({ bytes, compression }: CompressionJob): Buffer | undefined {
  return findCodec(compression)?.compress(bytes);
}

/** Loads the batch's codec, or explains which package is missing. */
export async function loadCodecOf({
  compression,
}: Pick<BatchHeader, 'compression'>): Promise<BatchError | undefined> {
  try {
    await loadCompression(compressionNames[compression]);
    return undefined;
  } catch (caught) {
    return batchError('UNSUPPORTED_COMPRESSION', HighwaterError.from(caught).message);
  }
}

/** Restores a `Buffer` that arrived from another thread as a plain `Uint8Array`. */
export function restoreBuffer({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}

function findRecord(cursor: RecordCursor, from: TimedOffset): TimedOffset | undefined {
  while (cursor.next())
    if (cursor.timestamp >= from.timestamp && cursor.offset >= from.offset)
      return { offset: cursor.offset, timestamp: cursor.timestamp };
  return undefined;
}
