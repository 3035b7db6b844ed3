import { describe, expect, it } from 'vitest';
import { sipHash } from '../../../../broker/storage/core/sip-hash.ts';

describe('sipHash', () => {
  // From `openssl mac SIPHASH`, with the key 00 01 … 0f and the input ff fe fd …
  it.each([
    [0, 'a3817f04ba25a8e66df67214c7550293'],
    [1, 'b835b23ccdfed7d2d802b97abe26a648'],
    [7, 'db4b30ea13b0fe2d441dd4b1af2c11bf'],
    [8, 'dc663daa11541e31c9b6b74205079e6c'],
    [15, 'a8cf217450cc98c64c5ae7b75d30e2ec'],
    [63, '3d97a1fcbb2690906fed60537df73342'],
  ])('agrees with OpenSSL for %i bytes inside a larger buffer', (length, expected) => {
    const secret = Int32Array.of(0x03020100, 0x07060504, 0x0b0a0908, 0x0f0e0d0c);
    const bytes = Uint8Array.from({ length: 100 }, (_, at) => 258 - at);
    const result = new Int32Array(4);
    sipHash(secret, { bytes, from: 3, to: 3 + length }, result);
    expect(Buffer.from(result.buffer).toString('hex')).toBe(expected);
  });
});
