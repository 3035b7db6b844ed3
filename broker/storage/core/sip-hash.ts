/**
 * SipHash-2-4 with a 128-bit result (Aumasson and Bernstein). Without the secret, nobody can choose
 * inputs that collide.
 *
 * Node's own hashes cost over a microsecond and several allocations per call, which is too much for
 * every record of a log. Here each 64-bit word of the state is a pair of 32-bit halves, `l` and `h`.
 */

/** Writes the hash of `input` to `result`. It and `secret` are four little-endian words. */
export function sipHash(secret: Int32Array, input: ByteRange, result: Int32Array): void {
  const { bytes, from, to } = input;
  let l0 = (secret[0] ?? 0) ^ 0x70736575;
  let h0 = (secret[1] ?? 0) ^ 0x736f6d65;
  let l1 = (secret[2] ?? 0) ^ 0x6e646f6d ^ 0xee;
  let h1 = (secret[3] ?? 0) ^ 0x646f7261;
  let l2 = (secret[0] ?? 0) ^ 0x6e657261;
  let h2 = (secret[1] ?? 0) ^ 0x6c796765;
  let l3 = (secret[2] ?? 0) ^ 0x79746573;
  let h3 = (secret[3] ?? 0) ^ 0x74656462;
  // One step absorbs each block, of which the last ends in the length. Two more produce the result.
  const blocks = ((to - from) >>> 3) + 1;
  for (let step = 0, at = from; step < blocks + 2; step++, at += 8) {
    const low = readWord(bytes, at, to);
    const high = readWord(bytes, at + 4, to) | (step === blocks - 1 ? (to - from) << 24 : 0);
    l3 ^= low;
    h3 ^= high;
    if (step === blocks) l2 ^= 0xee;
    if (step > blocks) l1 ^= 0xdd;
    for (let rounds = step < blocks ? 2 : 4; rounds > 0; rounds--) {
      // The first half of a round. Using `h0` as the low half afterwards rotates that word by 32.
      h0 = (h0 + h1 + carry(l0, l1)) | 0;
      l0 = (l0 + l1) | 0;
      h2 = (h2 + h3 + carry(l2, l3)) | 0;
      l2 = (l2 + l3) | 0;
      const low1 = rotate(l1, h1, 13) ^ l0;
      const high1 = rotate(h1, l1, 13) ^ h0;
      const low3 = rotate(l3, h3, 16) ^ l2;
      const high3 = rotate(h3, l3, 16) ^ h2;

      const low0 = (h0 + low3) | 0;
      h0 = (l0 + high3 + carry(h0, low3)) | 0;
      l0 = low0;
      const low2 = (l2 + low1) | 0;
      l2 = (h2 + high1 + carry(l2, low1)) | 0;
      h2 = low2;
      l1 = rotate(low1, high1, 17) ^ h2;
      h1 = rotate(high1, low1, 17) ^ l2;
      l3 = rotate(low3, high3, 21) ^ l0;
      h3 = rotate(high3, low3, 21) ^ h0;
    }
    l0 ^= low;
    h0 ^= high;
    if (step < blocks) continue;
    result[2 * (step - blocks)] = l0 ^ l1 ^ l2 ^ l3;
    result[2 * (step - blocks) + 1] = h0 ^ h1 ^ h2 ^ h3;
  }
}

/** Part of a buffer, described without allocating a view. */
export interface ByteRange {
  readonly bytes: Uint8Array;
  readonly from: number;
  /** Exclusive. */
  readonly to: number;
}

/** Reads a little-endian word, with zeros for the bytes from `end` on. */
function readWord(bytes: Uint8Array, at: number, end: number): number {
  let word = 0;
  for (let next = Math.min(at + 4, end) - 1; next >= at; next--)
    word = (word << 8) | (bytes[next] ?? 0);
  return word;
}

/** Returns 1 if the unsigned sum of two words overflows. */
function carry(a: number, b: number): number {
  return ((a & b) | ((a | b) & ~(a + b))) >>> 31;
}

/** Returns one half of a 64-bit word after a left rotation. */
function rotate(half: number, otherHalf: number, bits: number): number {
  return (half << bits) | (otherHalf >>> (32 - bits));
}
