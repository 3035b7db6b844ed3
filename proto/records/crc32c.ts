/**
 * Native CRC-32C (Castagnoli). The default package reaches 4 to 5 GB/s. `aws-crt` is four times as
 * fast and is used if installed, but is too large to be a dependency.
 */
import { createRequire } from 'node:module';
import { crc32c as defaultCrc32c } from '@node-rs/crc32';

type Checksum = (bytes: Uint8Array, previous: number) => number;

/** Selected on first use, because `aws-crt` takes 80 ms to load. */
let implementation: Checksum | undefined;

/** Returns the unsigned checksum of `bytes`, optionally continuing from a `previous` checksum. */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  return checksum()(bytes, previous);
}

/** The name of the package in use. */
export function crc32cProvider(): string {
  return checksum() === defaultCrc32c ? '@node-rs/crc32' : 'aws-crt';
}

function checksum(): Checksum {
  implementation ??= loadAwsCrt() ?? defaultCrc32c;
  return implementation;
}

/** Returns undefined unless `aws-crt` loads and agrees with the default implementation. */
function loadAwsCrt(): Checksum | undefined {
  try {
    const require = createRequire(import.meta.url);
    // Load only this module. The rest of the package is network clients.
    const loaded = require('aws-crt/dist/native/checksums.js') as { readonly crc32c: Checksum };
    const sample = Buffer.from('a sample that is longer than one block of sixteen');
    return loaded.crc32c(sample, 7) === defaultCrc32c(sample, 7) ? loaded.crc32c : undefined;
  } catch {
    return undefined;
  }
}
