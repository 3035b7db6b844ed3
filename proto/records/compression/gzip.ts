import { gunzipSync, gzipSync, type ZlibOptions } from 'node:zlib';
import { freeBuffer } from '../../model/primitives/buffer-retention.ts';
import type { BatchError } from '../batch-error.ts';
import { type CompressionCodec, tooLarge } from './codec.ts';

/** Node's default. */
const minChunkBytes = 16 * 1024;
const maxChunkBytes = 1024 * 1024;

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
  run: (bytes: Buffer, options: Pick<ZlibOptions, 'chunkSize' | 'maxOutputLength'>) => Buffer,
  bytes: Buffer,
  maxBytes: number,
  expectedBytes: number,
): Buffer | BatchError {
  // Node checks the limit only after each chunk, and starts another one when a chunk is exactly full.
  const wanted = Math.min(expectedBytes, maxChunkBytes, Math.floor(maxBytes / 2)) + 1;
  const chunkSize = Math.max(wanted, minChunkBytes);
  try {
    const output = run(bytes, { chunkSize, maxOutputLength: maxBytes });
    if (chunkSize === minChunkBytes || 2 * output.length >= chunkSize) return output;
    // The estimate was too high, and the output would retain its whole chunk.
    const copy = Buffer.from(output);
    if (output.length > 0) freeBuffer(Buffer.from(output.buffer, output.byteOffset, chunkSize));
    return copy;
  } catch (error) {
    if (Error.isError(error) && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE') {
      return tooLarge(maxBytes);
    }
    throw error;
  }
}
