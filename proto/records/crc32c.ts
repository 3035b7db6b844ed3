/**
 * CRC-32C (Castagnoli). `@node-rs/crc32` reaches 4 to 5 GB/s. `aws-crt` is four times as fast, but is
 * large, so the client-only package leaves it out. A bundled client that has neither falls back to
 * JavaScript.
 */
import { requireNative } from './native-packages.ts';

type Checksum = (bytes: Uint8Array, previous: number) => number;

interface Provider {
  readonly name: string;
  readonly checksum: Checksum;
}

/** In order of preference. The rest of `aws-crt` is network clients, which need not be loaded. */
const nativeModules = {
  'aws-crt': 'aws-crt/dist/native/checksums.js',
  '@node-rs/crc32': '@node-rs/crc32',
};

const reversedPolynomial = 0x82f63b78;
const byteRemainders = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? reversedPolynomial : 0);
  return crc;
});

/** Selected on first use, because `aws-crt` takes 80 ms to load. */
let provider: Provider | undefined;

/** Returns the unsigned checksum of `bytes`, optionally continuing from a `previous` checksum. */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  provider ??= selectProvider();
  return provider.checksum(bytes, previous);
}

/** The name of the implementation in use. */
export function crc32cProvider(): string {
  provider ??= selectProvider();
  return provider.name;
}

/** The JavaScript implementation. */
export function portableCrc32c(bytes: Uint8Array, previous: number): number {
  let crc = ~previous;
  for (let at = 0; at < bytes.length; at++)
    crc = (crc >>> 8) ^ (byteRemainders[(crc ^ (bytes[at] as number)) & 0xff] as number);
  return ~crc >>> 0;
}

function selectProvider(): Provider {
  for (const [name, path] of Object.entries(nativeModules)) {
    const checksum = loadNative(path);
    if (checksum !== undefined) return { name, checksum };
  }
  return { name: 'JavaScript', checksum: portableCrc32c };
}

/** Returns undefined unless the module loads and agrees with the JavaScript implementation. */
function loadNative(path: string): Checksum | undefined {
  try {
    const loaded = requireNative(path) as { readonly crc32c: Checksum };
    const sample = Buffer.from('a sample that is longer than one block of sixteen');
    return loaded.crc32c(sample, 7) === portableCrc32c(sample, 7) ? loaded.crc32c : undefined;
  } catch {
    return undefined;
  }
}
