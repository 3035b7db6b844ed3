/**
 * CRC-32C (Castagnoli). `@node-rs/crc32` reaches 4 to 5 GB/s, and a node switches to a faster package,
 * which a library must not load for its host. The runtime's own `zlib.crc32c` is slower per byte but
 * cheaper to call, so it takes the small inputs, and all of them in a bundle without packages. Bun,
 * Deno, browsers and early releases of Node 26 lack it, so JavaScript is the last resort.
 */
import { requireNative } from './native-packages.ts';

type Checksum = (bytes: Uint8Array, previous: number) => number;

interface Provider {
  readonly name: string;
  readonly checksum: Checksum;
}

const reversedPolynomial = 0x82f63b78;
const byteRemainders = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? reversedPolynomial : 0);
  return crc;
});

const maxSmallBytes = 256;
const builtIn = loadNative('node:zlib');
/** For all other inputs. Selected on first use. */
let provider: Provider | undefined;

/** Returns the unsigned checksum of `bytes`, optionally continuing from a `previous` checksum. */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  if (builtIn !== undefined && bytes.length <= maxSmallBytes)
    return builtIn.checksum(bytes, previous);
  provider ??= selectProvider();
  return provider.checksum(bytes, previous);
}

/** The name of the implementation in use for large inputs. */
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

/** Switches to the `crc32c` of a native package's module, if it is installed and correct. */
export function preferCrc32cFrom(name: string, path: string): void {
  provider = loadNative(name, path) ?? provider;
}

function selectProvider(): Provider {
  return (
    loadNative('@node-rs/crc32') ?? builtIn ?? { name: 'JavaScript', checksum: portableCrc32c }
  );
}

/** Returns undefined unless the module loads and agrees with the JavaScript implementation. */
function loadNative(name: string, path = name): Provider | undefined {
  try {
    const { crc32c: checksum } = requireNative(path) as { readonly crc32c: Checksum };
    const sample = Buffer.from('a sample that is longer than one block of sixteen');
    return checksum(sample, 7) === portableCrc32c(sample, 7) ? { name, checksum } : undefined;
  } catch {
    return undefined;
  }
}
