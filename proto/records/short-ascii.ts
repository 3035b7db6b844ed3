/** Short texts, as most keys and header names are, without a call into the engine. */

/** From this length on the engine's own copy is faster than a loop. */
export const shortBytes = 24;

/** Writes a text of fewer than `shortBytes` characters; false, with nothing of worth written, if it is not pure ASCII. */
export function writeShortAscii(bytes: Uint8Array, source: string, at: number): boolean {
  for (let index = 0; index < source.length; index++) {
    const code = source.charCodeAt(index);
    if (code >= 0x80) return false;
    bytes[at + index] = code;
  }
  return true;
}
