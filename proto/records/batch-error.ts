import type { ErrorCode } from '../model/errors.ts';

/**
 * Why a batch is invalid. Returned rather than thrown, because batches are untrusted input and
 * invalid ones are expected. For a produce request, every code means that nothing was written.
 */
export interface BatchError {
  readonly kind: 'error';
  readonly code: BatchErrorCode;
  readonly reason: string;
}

export type BatchErrorCode = Extract<
  ErrorCode,
  | 'CORRUPT_BATCH'
  | 'INVALID_RECORD'
  | 'INVALID_TIMESTAMP'
  | 'RECORD_TOO_LARGE'
  | 'UNSUPPORTED_COMPRESSION'
>;

export function batchError(code: BatchErrorCode, reason: string): BatchError {
  return { kind: 'error', code, reason };
}
