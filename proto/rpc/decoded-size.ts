/** What a request keeps in memory while it is worked on: two bytes on the wire can be an object (row F30). */

/** A message in a list, and what a handler keeps for it until the answer, roughly. */
const messageBytes = 512;
const scalarBytes = 16;

/** Of a decoded request, beside its own bytes. */
export function estimateDecodedBytes(value: unknown): number {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return 0;
  if (value instanceof Map) return value.size * messageBytes;
  let bytes = 0;
  if (Array.isArray(value)) {
    for (const one of value)
      bytes += typeof one === 'object' ? messageBytes + estimateDecodedBytes(one) : scalarBytes;
  } else for (const field of Object.values(value)) bytes += estimateDecodedBytes(field);
  return bytes;
}
