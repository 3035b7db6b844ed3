/**
 * CRC-32C (Castagnoli), native. The package that is always there makes 4 to 5 GB/s; `aws-crt`, where
 * somebody installed it beside Highwater, makes four times that. Too large to be installed for everybody.
 */
import { createRequire } from 'node:module';
import { crc32c as usual } from '@node-rs/crc32';

type Checksum = (bytes: Uint8Array, previous: number) => number;

/** Chosen when it is first needed: the fast one takes 80 ms to load, which whoever checks nothing is spared. */
let chosen: Checksum | undefined;

/** The checksum of `bytes`, or of what `previous` covers followed by `bytes`. Unsigned 32 bits. */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  return checksum()(bytes, previous);
}

/** The package that computes them. */
export function crc32cProvider(): string {
  return checksum() === usual ? '@node-rs/crc32' : 'aws-crt';
}

function checksum(): Checksum {
  chosen ??= loadFast() ?? usual;
  return chosen;
}

/** Undefined unless it is installed, loads on this machine, and agrees with the usual one. */
function loadFast(): Checksum | undefined {
  try {
    const require = createRequire(import.meta.url);
    // Only this part: the rest of the package is network clients.
    const loaded = require('aws-crt/dist/native/checksums.js') as { readonly crc32c: Checksum };
    const sample = Buffer.from('a sample that is longer than one block of sixteen');
    return loaded.crc32c(sample, 7) === usual(sample, 7) ? loaded.crc32c : undefined;
  } catch {
    return undefined;
  }
}
