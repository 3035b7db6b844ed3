import { randomBytes } from 'node:crypto';
import { crc32c as referenceCrc32c } from '@node-rs/crc32';
import { describe, expect, it } from 'vitest';
import { crc32c, crc32cProvider, portableCrc32c } from '../../../proto/records/crc32c.ts';

describe('crc32c', () => {
  it('matches the standard check values', () => {
    expect(crc32c(Buffer.from('123456789'))).toBe(0xe3069283);
    expect(crc32c(Buffer.alloc(0))).toBe(0);
  });

  it('can be computed incrementally', () => {
    const whole = randomBytes(5_000);
    for (const split of [0, 1, 7, 4_096, 5_000]) {
      expect(crc32c(whole.subarray(split), crc32c(whole.subarray(0, split)))).toBe(crc32c(whole));
    }
  });

  it(`matches @node-rs/crc32 when using ${crc32cProvider()} or JavaScript`, () => {
    const memory = randomBytes(70_000);
    for (let bytes = 0; bytes < 600; bytes++) {
      // Use unaligned addresses.
      const part = memory.subarray(bytes * 3 + 1, bytes * 4 + 1);
      expect(portableCrc32c(part, bytes)).toBe(referenceCrc32c(part, bytes));
      expect(crc32c(part, bytes)).toBe(referenceCrc32c(part, bytes));
    }
    for (const bytes of [4_097, 16_384, 65_537]) {
      const part = memory.subarray(3, 3 + bytes);
      expect(crc32c(part)).toBe(referenceCrc32c(part));
    }
  });
});
