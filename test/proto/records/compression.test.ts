import { gzipSync } from 'node:zlib';
import { beforeAll, describe, expect, it } from 'vitest';
import { limits } from '../../../proto/model/limits/limits.ts';
import { BatchBuilder, unsequenced } from '../../../proto/records/batch-builder.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import {
  decompress,
  decompressionLimit,
  findCodec,
  isCompressionLoaded,
  loadCompression,
} from '../../../proto/records/compression/codecs.ts';
import { loadSnappy } from '../../../proto/records/compression/snappy.ts';
import { type CompressionName, compressionId } from '../../../proto/records/compression-id.ts';
import { decode } from './records.ts';

const names = ['gzip', 'snappy', 'lz4', 'zstd'] as const;
const MiB = 1024 * 1024;

/** The input from which the zstd and lz4 command-line tools made the frames below. */
const golden = `${'a'.repeat(3000)}${[1, 2, 3, 4, 5]
  .map((line) => `line ${line} of the golden text, line ${line}\n`)
  .join('')}`;
const goldenFrames: ReadonlyArray<readonly [string, CompressionName, string]> = [
  [
    'streamed, with a checksum',
    'zstd',
    '28b52ffd0458150200740261616c696e652031206f662074686520676f6c64656e20746578742c200a32323333343435350a0a00c00ac00e58063001f600c68ab2a222ee3e87313b1fb4012fa184b0',
  ],
  [
    'with its size',
    'zstd',
    '28b52ffd64620b150200740261616c696e652031206f662074686520676f6c64656e20746578742c200a32323333343435350a0a00c00ac00e58063001f600c68ab2a222ee3e87313b1fb4012fa184b0',
  ],
  [
    'streamed, without a checksum',
    'zstd',
    '28b52ffd0058150200740261616c696e652031206f662074686520676f6c64656e20746578742c200a32323333343435350a0a00c00ac00e58063001f600c68ab2a222ee3e87313b1fb401',
  ],
  [
    'independent blocks, a checksum',
    'lz4',
    '04224d186440a7590000001f610100ffffffffffffffffffffffaff20c6c696e652031206f662074686520676f6c64656e20746578742c201b00110a07001f32220007123222001f33220007123322001f34220007123422001f35220004506e6520350a000000002e4fac83',
  ],
  [
    'content size, checksums of blocks',
    'lz4',
    '04224d187c40620c000000000000ca590000001f610100ffffffffffffffffffffffaff20c6c696e652031206f662074686520676f6c64656e20746578742c201b00110a07001f32220007123222001f33220007123322001f34220007123422001f35220004506e6520350a923ab474000000002e4fac83',
  ],
];

beforeAll(async () => {
  for (const name of names) await loadCompression(name);
});

/** Vitest's deep equality would take minutes on megabytes. */
function expectBytes(actual: unknown, expected: Buffer): void {
  expect(Buffer.isBuffer(actual) ? actual.equals(expected) : actual).toBe(true);
}

function compressed(name: CompressionName, bytes: Buffer): Buffer {
  const codec = findCodec(compressionId(name));
  expect(codec).toBeDefined();
  return codec?.compress(bytes) ?? Buffer.alloc(0);
}

describe.each(names)('%s codec', (name) => {
  const id = compressionId(name);

  it('round-trips empty and large inputs', () => {
    for (const length of [0, 1, 70_000, 5 * MiB]) {
      const bytes = Buffer.alloc(length, 'highwater ');
      expectBytes(decompress(id, compressed(name, bytes)), bytes);
    }
  });

  it('accepts up to the maximum batch size at any compression ratio', () => {
    const bytes = Buffer.alloc(limits.maxBatchBytes);
    expectBytes(decompress(id, compressed(name, bytes)), bytes);
  });

  it('rejects a decompression bomb without allocating its output', { tags: 'slow' }, () => {
    const bomb = compressed(name, Buffer.alloc(decompressionLimit(8 * MiB) + 1));
    const before = process.memoryUsage();
    expect(decompress(id, bomb)).toMatchObject({ kind: 'error', code: 'RECORD_TOO_LARGE' });
    const after = process.memoryUsage();
    expect(after.external + after.heapUsed - before.external - before.heapUsed).toBeLessThan(
      100 * MiB,
    );
  });

  it('rejects truncated frames and garbage', () => {
    const frame = compressed(name, Buffer.from(golden));
    for (let truncated = 0; truncated < frame.length; truncated++) {
      expect(Buffer.isBuffer(decompress(id, frame.subarray(0, truncated)))).toBe(false);
    }
    expect(decompress(id, Buffer.alloc(100, 0xa5))).toMatchObject({ code: 'CORRUPT_BATCH' });
  });
});

describe('compression', () => {
  it('limits the decompressed size by ratio, between one full batch and an absolute maximum', () => {
    expect(decompressionLimit(1)).toBe(limits.maxBatchBytes);
    expect(decompressionLimit(20_000)).toBe(20_000 * limits.maxDecompressionRatio);
    expect(decompressionLimit(MiB)).toBe(limits.maxDecompressedBytes);
  });

  it.each(goldenFrames)('reads a frame from the command-line tool: %s (%s)', (_what, name, hex) => {
    expect(decompress(compressionId(name), Buffer.from(hex, 'hex'))).toEqual(Buffer.from(golden));
  });

  it.each(['gzip', 'zstd'] as const)('frees discarded %s output at once', (name) => {
    const id = compressionId(name);
    const output = decompress(id, compressed(name, Buffer.alloc(MiB))) as Buffer;
    findCodec(id)?.discard?.(output);
    expect(output.buffer.byteLength).toBe(0);
  });

  it('retains no more than the output of a gzip stream that overstates its size', () => {
    const records = Buffer.alloc(100_000, 'highwater ');
    const padded = Buffer.concat([gzipSync(records), Buffer.from([0, 255, 255, 255, 255])]);
    const output = decompress(compressionId('gzip'), padded) as Buffer;
    expectBytes(output, records);
    expect(output.buffer.byteLength).toBe(records.length);
  });

  it('is skipped when it does not shrink the records', () => {
    const builder = new BatchBuilder({ maxBytes: 1000 });
    builder.append(1, null, Buffer.from('7f3a', 'hex'));
    const codec = findCodec(1);
    const batch = builder.seal(codec === undefined ? unsequenced : { ...unsequenced, codec });
    expect(batch.readInt16BE(layout.attributes)).toBe(0);
    expect(decode(batch)).toHaveLength(1);
  });

  it('does not decompress a compressed record value', () => {
    const inner = gzipSync(Buffer.alloc(1000));
    const builder = new BatchBuilder({ maxBytes: 10_000 });
    builder.append(1, null, Buffer.concat([inner, Buffer.alloc(2000)]));
    const codec = findCodec(1);
    const read = decode(
      builder.seal(codec === undefined ? unsequenced : { ...unsequenced, codec }),
    );
    expect(read).toMatchObject([{ value: Buffer.concat([inner, Buffer.alloc(2000)]) }]);
  });

  it('supports the none, gzip and zstd codecs without loading a package', () => {
    expect(isCompressionLoaded(0)).toBe(true);
    expect(isCompressionLoaded(1)).toBe(true);
    expect(isCompressionLoaded(4)).toBe(true);
  });
});

describe('lz4 frames', () => {
  it('are rejected if their blocks are dependent, as in Kafka', () => {
    const frame = compressed('lz4', Buffer.from(golden));
    frame.writeUInt8(frame.readUInt8(4) & ~0x20, 4);
    expect(decompress(3, frame)).toMatchObject({ code: 'CORRUPT_BATCH' });
  });

  it('report their actual decompressed size when small blocks declare a large block size', () => {
    // Twenty one-byte blocks with a 4 MiB block size: the upper bound is 80 MiB.
    const header = Buffer.from('04224d186070', 'hex');
    const blocks = Buffer.concat(
      Array.from({ length: 20 }, () => Buffer.from('020000001061', 'hex')),
    );
    const frame = Buffer.concat([header, Buffer.from('73', 'hex'), blocks, Buffer.alloc(4)]);
    expect(decompress(3, frame)).toEqual(Buffer.alloc(20, 'a'));
  });
});

describe('snappy frames', () => {
  it('are read in the xerial format of the Java library', () => {
    const parts = [Buffer.alloc(40_000, 'abc'), Buffer.alloc(10, 'z')];
    const blocks = parts.flatMap((part) => {
      const block = compressed('snappy', part);
      const length = Buffer.alloc(4);
      length.writeUInt32BE(block.length);
      return [length, block];
    });
    const header = Buffer.from('82534e41505059000000000100000001', 'hex');
    expect(decompress(2, Buffer.concat([header, ...blocks]))).toEqual(Buffer.concat(parts));
    const truncated = Buffer.concat([header, ...blocks]).subarray(0, -1);
    expect(decompress(2, truncated)).toMatchObject({ code: 'CORRUPT_BATCH' });
  });

  it('are rejected if a block declares 4 GiB', () => {
    const forged = Buffer.from('ffffffff0f00', 'hex');
    expect(decompress(2, forged)).toMatchObject({ code: 'RECORD_TOO_LARGE' });
  });

  it('are rejected if they have too many blocks', async () => {
    const codec = await loadSnappy();
    const framed = (blocks: number): Buffer =>
      Buffer.from(`82534e41505059000000000100000001${'00000003010061'.repeat(blocks)}`, 'hex');
    expect(codec.decompress(framed(2_048), 1e6)).toEqual(Buffer.alloc(2_048, 'a'));
    expect(codec.decompress(framed(100_000), 1e6)).toMatchObject({ code: 'CORRUPT_BATCH' });
  });
});

describe('zstd', () => {
  it('rejects a declared size above the limit', () => {
    const frame = Buffer.from('28b52ffda000000040010000', 'hex');
    expect(decompress(4, frame)).toMatchObject({ code: 'RECORD_TOO_LARGE' });
  });

  it('rejects run-length blocks above the limit when the frame declares no size', () => {
    const repeat = Buffer.alloc(3);
    repeat.writeUIntLE((128 * 1024 * 8) | 2, 0, 3);
    const block = Buffer.concat([repeat, Buffer.from('a')]);
    const last = Buffer.from([block.readUInt8(0) | 1, ...block.subarray(1)]);
    const blocks = Buffer.concat([...Array.from({ length: 600 }, () => block), last]);
    const frame = Buffer.concat([Buffer.from('28b52ffd0058', 'hex'), blocks]);
    expect(decompress(4, frame)).toMatchObject({ code: 'RECORD_TOO_LARGE' });
  });
});
