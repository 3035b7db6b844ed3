/**
 * Estimates the heap usage of a decoded request. Its wire size is a poor measure, because two bytes
 * can decode to a whole object (rule large-pending-requests).
 */

/** Rough cost of one message in a list, including the state that a handler keeps for it. */
const messageBytes = 512;
const scalarBytes = 16;

/** The estimate excludes the encoded request itself. */
export function estimateDecodedBytes(value: unknown): number {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return 0;
  if (value instanceof Map) return value.size * messageBytes;
  let bytes = 0;
  if (Array.isArray(value)) {
    for (const element of value)
      bytes +=
        typeof element === 'object' ? messageBytes + estimateDecodedBytes(element) : scalarBytes;
  } else for (const field of Object.values(value)) bytes += estimateDecodedBytes(field);
  return bytes;
}
