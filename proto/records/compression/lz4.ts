/** LZ4 in the frame format with independent blocks, the only form that Kafka clients accept. */

import type * as Lz4 from 'lz4-napi';
import { type BatchError, batchError } from '../batch-error.ts';
import { importNative } from '../native-packages.ts';
import { type CompressionCodec, tooLarge } from './codec.ts';

export async function loadLz4(): Promise<CompressionCodec> {
  const { compressFrameSync, decompressFrameSync } = (await importNative('lz4-napi')) as typeof Lz4;
  return {
    id: 3,
    compress: (bytes) => compressFrameSync(bytes),
    decompress(bytes, maxBytes) {
      const narrowed = withSmallerBlocks(bytes, maxBytes);
      try {
        if (narrowed !== undefined) return decompressFrameSync(narrowed);
      } catch {
        // A block needs more room, or the frame is corrupt. The original frame shows which.
      }
      const size = lz4DecompressedBytes(bytes, maxBytes);
      if (typeof size !== 'number') return size;
      return size > maxBytes ? tooLarge(maxBytes) : decompressFrameSync(bytes);
    },
  };
}

const magic = 0x184d2204;
const flag = {
  dictionary: 1 << 0,
  contentSize: 1 << 3,
  blockChecksum: 1 << 4,
  independent: 1 << 5,
};
const storedBit = 0x8000_0000;

/** The length of a header without a content size. */
const shortHeaderBytes = 7;

/**
 * Returns a copy of a small frame that declares blocks of 64 or 256 KiB, if the frame declares larger ones.
 *
 * Go clients declare 4 MiB for every batch, which the library allocates and clears. It also enforces
 * the declared size, so the copy needs no measuring to stay within `maxBytes`.
 */
function withSmallerBlocks(frame: Buffer, maxBytes: number): Buffer | undefined {
  if (frame.length < shortHeaderBytes || frame.length > 128 * 1024) return undefined;
  const [flags, descriptor] = [frame.readUInt8(4), frame.readUInt8(5)];
  const smaller = frame.length <= 8 * 1024 ? 0x40 : 0x50;
  const isPlain =
    frame.readUInt32LE(0) === magic &&
    (flags & (flag.dictionary | flag.contentSize | flag.blockChecksum | flag.independent)) ===
      flag.independent &&
    frame.readUInt8(6) === headerChecksum(flags, descriptor);
  if (!isPlain || (descriptor !== 0x60 && descriptor !== 0x70)) return undefined;
  const blocks = { from: shortHeaderBytes, checksumBytes: 0 };
  const bound = sumBlocks(frame, blocks, () => decodeMaxBlockBytes(smaller) ?? Infinity);
  if (typeof bound !== 'number' || bound > maxBytes) return undefined;
  const copy = Buffer.from(frame);
  copy.set([smaller, headerChecksum(flags, smaller)], 5);
  return copy;
}

/** The second byte of the XXH32 of a two-byte frame descriptor. */
function headerChecksum(flags: number, descriptor: number): number {
  const [prime1, prime2, prime3, prime5] = [0x9e3779b1, 0x85ebca77, 0xc2b2ae3d, 0x165667b1];
  let hash = prime5 + 2;
  for (const byte of [flags, descriptor]) {
    hash += Math.imul(byte, prime5);
    hash = Math.imul((hash << 11) | (hash >>> 21), prime1);
  }
  hash = Math.imul(hash ^ (hash >>> 15), prime2);
  hash = Math.imul(hash ^ (hash >>> 13), prime3);
  return ((hash ^ (hash >>> 16)) >>> 8) & 0xff;
}

/**
 * Measures a frame without decompressing it, since it need not declare its size and the library
 * allocates without limit. Returns the exact size, or an upper bound that is within `maxBytes`.
 *
 * | bytes  | field                                                                        |
 * |-------:|------------------------------------------------------------------------------|
 * |      4 | magic 0x184D2204, little-endian                                              |
 * |      1 | FLG: 2 content checksum, 3 content size, 4 block checksum, 5 independent, 0 dictionary |
 * |      1 | BD: 4–6 block size, 4 = 64 KiB … 7 = 4 MiB                                   |
 * | 8, 4   | content size, dictionary id, if set in FLG                                   |
 * |      1 | header checksum                                                              |
 * |      4 | block length, highest bit: uncompressed; then the block, then its checksum |
 * |      4 | 0: end of the blocks, then the content checksum, if set in FLG               |
 */
function lz4DecompressedBytes(frame: Buffer, maxBytes: number): number | BatchError {
  if (frame.length < shortHeaderBytes || frame.readUInt32LE(0) !== magic)
    return corrupt('invalid frame header');
  const flags = frame.readUInt8(4);
  if ((flags & flag.dictionary) !== 0) return corrupt('dictionaries are not supported');
  if ((flags & flag.independent) === 0) return corrupt('dependent blocks are not supported');
  const maxBlockBytes = decodeMaxBlockBytes(frame.readUInt8(5));
  if (maxBlockBytes === undefined) return corrupt('invalid block size');

  const checksumBytes = (flags & flag.blockChecksum) === 0 ? 0 : 4;
  const from = shortHeaderBytes + ((flags & flag.contentSize) === 0 ? 0 : 8);
  // Try the cheap per-block bound first, and parse the sequences only if it is too high.
  const bound = sumBlocks(frame, { from, checksumBytes }, () => maxBlockBytes);
  if (typeof bound !== 'number' || bound <= maxBytes) return bound;
  return sumBlocks(frame, { from, checksumBytes }, (at, to) => blockBytes(frame, at, to));
}

/** Sums the block sizes, using `measure` for compressed blocks. */
function sumBlocks(
  frame: Buffer,
  blocks: { readonly from: number; readonly checksumBytes: number },
  measure: (from: number, to: number) => number,
): number | BatchError {
  let total = 0;
  let at = blocks.from;
  while (at + 4 <= frame.length) {
    const word = frame.readUInt32LE(at);
    if (word === 0) return total;
    const length = word % storedBit;
    const from = at + 4;
    if (from + length + blocks.checksumBytes > frame.length) return corrupt('incomplete block');
    total += word >= storedBit ? length : measure(from, from + length);
    at = from + length + blocks.checksumBytes;
  }
  return corrupt('the frame has no end mark');
}

function decodeMaxBlockBytes(descriptor: number): number | undefined {
  const code = (descriptor >> 4) & 0b111;
  return code < 4 ? undefined : 2 ** (8 + 2 * code);
}

/** Adds up the literals and matches of one block, following its sequences. */
function blockBytes(frame: Buffer, from: number, to: number): number {
  let total = 0;
  let at = from;
  const readLength = (nibble: number): number => {
    let length = nibble;
    if (nibble === 15) {
      let byte = 255;
      while (byte === 255 && at < to) {
        byte = frame.readUInt8(at++);
        length += byte;
      }
    }
    return length;
  };
  while (at < to) {
    const token = frame.readUInt8(at++);
    const literals = readLength(token >> 4);
    at += literals;
    total += literals;
    if (at >= to) break; // The last sequence has literals only.
    at += 2;
    total += readLength(token & 15) + 4;
  }
  return total;
}

function corrupt(reason: string): BatchError {
  return batchError('CORRUPT_BATCH', `lz4: ${reason}`);
}
