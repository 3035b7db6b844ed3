import { isNativeError } from 'node:util/types';
import { gunzipSync, gzipSync } from 'node:zlib';
import type { BatchError } from '../batch-error.ts';
import { type CompressionCodec, tooLarge } from './codec.ts';

export const gzipCodec: CompressionCodec = {
  id: 1,
  compress: (bytes) => gzipSync(bytes),
  decompress: (bytes, maxBytes) =>
    catchOutputLimit(maxBytes, () => gunzipSync(bytes, { maxOutputLength: maxBytes })),
};

/** Converts the error that zlib throws on reaching `maxOutputLength` to a `BatchError`. */
export function catchOutputLimit(maxBytes: number, run: () => Buffer): Buffer | BatchError {
  try {
    return run();
  } catch (error) {
    if (isNativeError(error) && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE') {
      return tooLarge(maxBytes);
    }
    throw error;
  }
}
