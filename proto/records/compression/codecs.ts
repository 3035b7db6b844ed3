/**
 * The codec registry. gzip and zstd are built into Node. The others are optional packages, loaded on
 * demand. A missing one fails with UNSUPPORTED_COMPRESSION and names the package to install.
 */
import { HighwaterError } from '../../model/errors.ts';
import { limits } from '../../model/limits/limits.ts';
import { type BatchError, batchError } from '../batch-error.ts';
import {
  type CompressionId,
  type CompressionName,
  compressionId,
  compressionNames,
} from '../compression-id.ts';
import type { CompressionCodec } from './codec.ts';
import { gzipCodec } from './gzip.ts';
import { zstdCodec } from './zstd.ts';

const loaded = new Map<CompressionId, CompressionCodec>(
  [gzipCodec, zstdCodec].map((codec) => [codec.id, codec]),
);

const packages = { snappy: 'snappy', lz4: 'lz4-napi' } as const;

/** Loads a codec so that it can be used synchronously. Idempotent. */
export async function loadCompression(name: CompressionName): Promise<void> {
  if (name === 'none' || name === 'gzip' || name === 'zstd' || loaded.has(compressionId(name)))
    return;
  try {
    loaded.set(compressionId(name), await importCodec(name));
  } catch (cause) {
    throw new HighwaterError(
      'UNSUPPORTED_COMPRESSION',
      `compression ${name} needs a package that is not installed: npm install ${packages[name]}`,
      { cause, details: { compression: name, package: packages[name] } },
    );
  }
}

export function isCompressionLoaded(id: CompressionId): boolean {
  return id === 0 || loaded.has(id);
}

/** Returns undefined for `none` and for codecs that are not loaded. */
export function findCodec(id: CompressionId): CompressionCodec | undefined {
  return loaded.get(id);
}

/** Decompresses a batch's records, up to `maxBytes`. Never throws. */
export function decompress(
  id: CompressionId,
  bytes: Buffer,
  maxBytes = decompressionLimit(bytes.length),
): Buffer | BatchError {
  const codec = loaded.get(id);
  if (codec === undefined) {
    return batchError(
      'UNSUPPORTED_COMPRESSION',
      `compression ${compressionNames[id]} is not loaded`,
    );
  }
  try {
    return codec.decompress(bytes, maxBytes);
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    return batchError('CORRUPT_BATCH', `${compressionNames[id]}: ${text}`);
  }
}

/**
 * The maximum decompressed size. Anything that would be a legal batch uncompressed is allowed.
 * Beyond that, both the compression ratio and the absolute size are limited.
 */
export function decompressionLimit(compressedBytes: number): number {
  const byRatio = Math.max(limits.maxBatchBytes, compressedBytes * limits.maxDecompressionRatio);
  return Math.min(byRatio, limits.maxDecompressedBytes);
}

async function importCodec(name: keyof typeof packages): Promise<CompressionCodec> {
  switch (name) {
    case 'snappy':
      return (await import('./snappy.ts')).loadSnappy();
    case 'lz4':
      return (await import('./lz4.ts')).loadLz4();
  }
}
