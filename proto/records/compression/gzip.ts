import { isNativeError } from 'node:util/types';
import { gunzipSync, gzipSync, type ZlibOptions } from 'node:zlib';
import { freeBuffer } from '../../model/buffer-retention.ts';
import type { BatchError } from '../batch-error.ts';
import { type CompressionCodec, tooLarge } from './codec.ts';

/** Bounds the memory that a wrong estimate of the output can waste. */
const maxExpectedRatio = 16;
/** Node's default. */
const minChunkBytes = 16 * 1024;

export const gzipCodec: CompressionCodec = {
  id: 1,
  compress: (bytes) => gzipSync(bytes),
  // The last four bytes state the size.
  decompress: (bytes, maxBytes) =>
    decompressWithZlib(gunzipSync, bytes, maxBytes, bytes.readUInt32LE(bytes.length - 4)),
  discard: freeBuffer,
};

/** Runs one of zlib's functions. Output of the expected size fits one chunk, and so is not copied. */
export function decompressWithZlib(
  run: (bytes: Buffer, options: ZlibOptions) => Buffer,
  bytes: Buffer,
  maxBytes: number,
  expectedBytes: number,
): Buffer | BatchError {
  // Node starts another chunk when one is exactly full.
  const wanted = Math.min(expectedBytes, maxExpectedRatio * bytes.length, maxBytes) + 1;
  try {
    const chunkSize = Math.max(wanted, minChunkBytes);
    return run(bytes, { chunkSize, maxOutputLength: maxBytes });
  } catch (error) {
    if (isNativeError(error) && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE') {
      return tooLarge(maxBytes);
    }
    throw error;
  }
}
