/** Zstandard, from Node's zlib. */

import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { limits } from '../../model/limits/limits.ts';
import { freeBuffer } from '../../model/primitives/buffer-retention.ts';
import { type BatchError, batchError } from '../batch-error.ts';
import { type CompressionCodec, tooLarge } from './codec.ts';
import { decompressWithZlib } from './gzip.ts';

export const zstdCodec: CompressionCodec = {
  id: 4,
  compress: (bytes) => zstdCompressSync(bytes),
  decompress(bytes, maxBytes) {
    const frame = readZstdFrame(bytes);
    if ('kind' in frame) return frame;
    const { contentBytes, bytesBound, windowBytes } = frame;
    if ((contentBytes ?? 0) > maxBytes || windowBytes > limits.maxDecompressedBytes)
      return tooLarge(maxBytes);
    return decompressWithZlib(zstdDecompressSync, bytes, maxBytes, contentBytes ?? bytesBound);
  },
  discard: freeBuffer,
};

const magic = 0xfd2fb528;
const maxBlockBytes = 128 * 1024;

interface ZstdFrame {
  /** The declared size, which the decoder enforces. */
  readonly contentBytes: number | undefined;
  /** The sum of the blocks' maximum sizes. */
  readonly bytesBound: number;
  /** The memory that a streaming decoder allocates. */
  readonly windowBytes: number;
}

/**
 * Measures the single frame in `bytes` without decompressing it. Java clients omit the content
 * size, in which case the blocks give an upper bound.
 *
 * | bytes      | field                                                                    |
 * |-----------:|--------------------------------------------------------------------------|
 * |          4 | magic 0xFD2FB528, little-endian                                          |
 * |          1 | descriptor: 0–1 dictionary, 2 checksum, 3 reserved, 5 single segment, 6–7 content size |
 * |     0 or 1 | window: 3–7 exponent, 0–2 mantissa; absent in a single segment           |
 * |     0 to 4 | dictionary id                                                            |
 * | 0, 1, 2, 4, 8 | content size                                                          |
 * |          3 | block header, little-endian: 0 last, 1–2 type, 3–23 size; then the block |
 * |     0 or 4 | checksum of the content                                                  |
 */
function readZstdFrame(bytes: Buffer): ZstdFrame | BatchError {
  if (bytes.length < 6 || bytes.readUInt32LE(0) !== magic) return corrupt('invalid frame header');
  const descriptor = bytes.readUInt8(4);
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const sizeFlag = descriptor >> 6;
  const sizeBytes = sizeFlag === 0 ? Number(isSingleSegment) : 2 ** sizeFlag;
  if ((descriptor & 0x0b) !== 0) return corrupt('the frame uses a dictionary or a reserved bit');

  const sizeAt = isSingleSegment ? 5 : 6;
  const blocksAt = sizeAt + sizeBytes;
  if (blocksAt > bytes.length) return corrupt('incomplete frame header');
  const contentBytes = readContentBytes(bytes, sizeAt, sizeBytes);
  const windowBytes = isSingleSegment ? (contentBytes ?? 0) : readWindowBytes(bytes.readUInt8(5));
  const end = bytes.length - ((descriptor & 0x04) === 0 ? 0 : 4);
  const bytesBound = sumBlocks(bytes, blocksAt, end);
  if (bytesBound === undefined) return corrupt('the blocks do not match the frame length');
  return { contentBytes, bytesBound, windowBytes };
}

function readContentBytes(bytes: Buffer, at: number, size: number): number | undefined {
  switch (size) {
    case 1:
      return bytes.readUInt8(at);
    case 2:
      return bytes.readUInt16LE(at) + 256;
    case 4:
      return bytes.readUInt32LE(at);
    case 8:
      return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32;
    default:
      return undefined;
  }
}

function readWindowBytes(descriptor: number): number {
  const base = 2 ** (10 + (descriptor >> 3));
  return base + (base / 8) * (descriptor & 0b111);
}

function sumBlocks(bytes: Buffer, from: number, end: number): number | undefined {
  let total = 0;
  let at = from;
  while (at + 3 <= end) {
    const word = bytes.readUIntLE(at, 3);
    const type = (word >> 1) & 0b11;
    const size = word >> 3;
    if (type === 3) return undefined;
    at += 3 + (type === 1 ? 1 : size); // Type 1 repeats one byte `size` times.
    total += type === 2 ? maxBlockBytes : size;
    if ((word & 1) !== 0) return at === end ? total : undefined;
  }
  return undefined;
}

function corrupt(reason: string): BatchError {
  return batchError('CORRUPT_BATCH', `zstd: ${reason}`);
}
