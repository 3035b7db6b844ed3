import { type BatchError, batchError } from '../batch-fault.ts';

/** The answer to a decompression bomb. */
export function tooLarge(bytesMax: number): BatchError {
  return batchError('RECORD_TOO_LARGE', `records decompress to more than ${bytesMax} bytes`);
}
