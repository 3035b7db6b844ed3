import { describe, expect, it } from 'vitest';
import { loadLz4 } from '../../../proto/records/compression/lz4.ts';

const lz4 = await loadLz4();
const KiB = 1024;

/** A frame that declares blocks of 4 MiB, as Go clients do. Each block repeats "a" `length` times. */
function frameOf(length: number, blockCount = 1): Buffer {
  const extra = length - 25;
  const matchLength = [...Buffer.alloc(Math.floor(extra / 255), 255), extra % 255];
  const block = Buffer.from([0, 0, 0, 0, 0x1f, 97, 1, 0, ...matchLength, 0x50, 97, 97, 97, 97, 97]);
  block.writeUInt32LE(block.length - 4);
  const blocks = Array.from({ length: blockCount }, () => block);
  return Buffer.concat([Buffer.from('04224d18607073', 'hex'), ...blocks, Buffer.alloc(4)]);
}

describe('an lz4 frame that declares large blocks', () => {
  it.each([100, 64 * KiB, 64 * KiB + 1, 512 * KiB])(
    'is opened unchanged if it holds %i bytes',
    (length) => {
      const frame = frameOf(length);
      const opened = lz4.decompress(frame, 512 * KiB);
      expect(Buffer.isBuffer(opened) && opened.toString()).toBe('a'.repeat(length));
      expect(frame).toEqual(frameOf(length));
    },
  );

  it.each([
    [512 * KiB + 1, 1],
    [64 * KiB, 9],
  ])('is refused above the limit, with %i bytes in each of %i blocks', (length, count) => {
    const result = lz4.decompress(frameOf(length, count), 512 * KiB);
    expect(result).toMatchObject({ code: 'RECORD_TOO_LARGE' });
  });

  it('is refused if its header checksum is wrong', () => {
    expect(() => lz4.decompress(frameOf(100).fill(0, 6, 7), 512 * KiB)).toThrow(/checksum/i);
  });
});
