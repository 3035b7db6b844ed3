import { type BatchError, batchError } from '../batch-error.ts';
import type { CompressionId } from '../compression-id.ts';

/** Compresses a batch's records. Synchronous, because batches are limited in size. */
export interface CompressionCodec {
  readonly id: CompressionId;
  compress(bytes: Buffer): Buffer;
  /**
   * Enforces `maxBytes` before allocating the output. May throw on malformed input, which the
   * caller reports as CORRUPT_BATCH.
   */
  decompress(bytes: Buffer, maxBytes: number): Buffer | BatchError;
  /** Frees a result of `decompress` at once. Absent if only the garbage collector can. */
  discard?(output: Buffer): void;
}

/** The error for a decompression bomb. */
export function tooLarge(maxBytes: number): BatchError {
  return batchError('RECORD_TOO_LARGE', `records decompress to more than ${maxBytes} bytes`);
}
