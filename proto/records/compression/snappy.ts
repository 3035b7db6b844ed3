/**
 * Snappy as Kafka's clients use it, in two forms. Raw: one block, which starts with its
 * decompressed length. Framed by the Java library (xerial):
 *
 * | bytes | field                                                  |
 * |------:|--------------------------------------------------------|
 * |     8 | 82 53 4e 41 50 50 59 00                                |
 * |     4 | version                                                |
 * |     4 | least compatible version                               |
 * |     4 | length of the next block, big-endian; then the block … |
 *
 * Both forms are read. The raw form is written, because some clients support only that.
 */
import type * as Snappy from 'snappy';
import { type BatchError, batchError } from '../batch-error.ts';
import { importNative } from '../native-packages.ts';
import { type CompressionCodec, tooLarge } from './codec.ts';

const xerialMagic = Buffer.from('82534e4150505900', 'hex');
const xerialHeaderBytes = 16;
/** Each block costs a native call. With Java's 32 KiB blocks, the largest batch has 2,048. */
const maxXerialBlocks = 8_192;

type Uncompress = (block: Buffer) => Buffer;

export async function loadSnappy(): Promise<CompressionCodec> {
  const { compressSync, uncompressSync } = (await importNative('snappy')) as typeof Snappy;
  const uncompress: Uncompress = (block) => uncompressSync(block, { asBuffer: true }) as Buffer;
  return {
    id: 2,
    compress: (bytes) => compressSync(bytes),
    decompress: (bytes, maxBytes) =>
      bytes.subarray(0, xerialMagic.length).equals(xerialMagic)
        ? decompressFramed(bytes, maxBytes, uncompress)
        : decompressRaw(bytes, maxBytes, uncompress),
  };
}

function decompressRaw(
  bytes: Buffer,
  maxBytes: number,
  uncompress: Uncompress,
): Buffer | BatchError {
  const length = blockLength(bytes);
  if (length === undefined) return batchError('CORRUPT_BATCH', 'snappy: invalid block length');
  return length > maxBytes ? tooLarge(maxBytes) : uncompress(bytes);
}

function decompressFramed(
  bytes: Buffer,
  maxBytes: number,
  uncompress: Uncompress,
): Buffer | BatchError {
  const blocks: Buffer[] = [];
  let total = 0;
  let at = xerialHeaderBytes;
  while (at < bytes.length) {
    if (blocks.length === maxXerialBlocks)
      return batchError(
        'CORRUPT_BATCH',
        `snappy: the frame has more than ${maxXerialBlocks} blocks`,
      );
    if (bytes.length - at < 4) return batchError('CORRUPT_BATCH', 'snappy: incomplete frame');
    const end = at + 4 + bytes.readUInt32BE(at);
    if (end > bytes.length) return batchError('CORRUPT_BATCH', 'snappy: incomplete block');
    const block = bytes.subarray(at + 4, end);
    const length = blockLength(block);
    if (length === undefined) return batchError('CORRUPT_BATCH', 'snappy: invalid block length');
    total += length;
    if (total > maxBytes) return tooLarge(maxBytes);
    blocks.push(uncompress(block));
    at = end;
  }
  return Buffer.concat(blocks);
}

/** The decompressed length that a block states: an unsigned varint of at most 32 bits. */
function blockLength(block: Buffer): number | undefined {
  let length = 0;
  for (let index = 0; index < 5; index++) {
    const byte = block[index];
    if (byte === undefined) return undefined;
    length += (byte & 0x7f) * 2 ** (7 * index);
    if (byte < 0x80) return length;
  }
  return undefined;
}
