/** 64-bit fields as JavaScript numbers. Unsafe integers are rejected, never rounded. */
const twoTo32 = 2 ** 32;
/** The range of the high word for integers from -(2^53) to 2^53 - 1. */
const maxHighWord = 2 ** 21 - 1;
const minHighWord = -(2 ** 21);

/** The signed 64-bit field at a position; undefined if it is not a safe integer. */
export function readInt64(bytes: Buffer, at: number): number | undefined {
  const high = bytes.readInt32BE(at);
  if (high > maxHighWord || high < minHighWord) return undefined;
  const low = bytes.readUInt32BE(at + 4);
  // Skip the multiplication if possible. V8 treats its result as a double, boxed in every field.
  if (high === 0) return low;
  const value = high * twoTo32 + low;
  return Number.isSafeInteger(value) ? value : undefined;
}

/** Writes a safe integer as a signed 64-bit field. Throws for one that `readInt64` would reject. */
export function writeInt64(bytes: Buffer, value: number, at: number): void {
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER)
    throw new RangeError(`cannot store ${value}; expected at most 2^53 - 1 in magnitude`);
  const high = Math.floor(value / twoTo32);
  bytes.writeInt32BE(high, at);
  bytes.writeUInt32BE(value - high * twoTo32, at + 4);
}
