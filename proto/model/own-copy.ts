/** For bytes that are kept for long: a view keeps all of the memory that it lies in. */

/** Outside Node's pool, of which a few bytes would keep a whole piece. */
export function ownCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}
