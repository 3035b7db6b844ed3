/**
 * Browser variants of everything that nodes and clients import from Node's modules and from
 * `proto/records/native-packages.ts`. The worker's build fails on an import that is missing here.
 */
import { sha256 } from '@noble/hashes/sha2.js';
import objectInspect from 'object-inspect';
import { BrowserBuffer } from './buffer.ts';

export { dequal as isDeepStrictEqual } from 'dequal';

export const inspect = Object.assign(
  (value: unknown, { depth = 2 } = {}) => objectInspect(value, { depth: depth + 1 }),
  { custom: Symbol.for('nodejs.util.inspect.custom') },
);

// A worker has one realm, so `instanceof` is enough.
export const isDate = (value: unknown): boolean => value instanceof Date;
export const isPromise = (value: unknown): boolean => value instanceof Promise;
export const isUint8Array = (value: unknown): boolean => value instanceof Uint8Array;

export function isUtf8(bytes: Uint8Array): boolean {
  try {
    new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}

/** Browsers have no limit on listeners to raise. */
export function setMaxListeners(): void {}

export function createHash(algorithm: string) {
  if (algorithm !== 'sha256') unsupported(`The hash ${algorithm}`)();
  const state = sha256.create();
  const hash = {
    update(data: string | Uint8Array) {
      state.update(BrowserBuffer.from(data));
      return hash;
    },
    digest(encoding?: BufferEncoding): Buffer | string {
      const bytes = BrowserBuffer.from(state.digest());
      return encoding === undefined ? bytes : bytes.toString(encoding);
    },
  };
  return hash;
}

export const randomFillSync = (array: Int32Array<ArrayBuffer>) => crypto.getRandomValues(array);

/** A browser has no asynchronous context to restore. */
export const AsyncResource = { bind: <Callback>(callback: Callback): Callback => callback };

/** Every producer creates one, but only transactions use it. */
export class AsyncLocalStorage {
  readonly run = unsupported('A handler or a transaction callback');
  readonly getStore = (): undefined => undefined;
}

export const gzipSync = unsupported('gzip');
export const gunzipSync = unsupported('gzip');
export const zstdCompressSync = unsupported('zstd');
export const zstdDecompressSync = unsupported('zstd');
export const createHmac = unsupported('Password hashing');
export const pbkdf2 = unsupported('Password hashing');
export const promisify = unsupported('Password hashing');
export const randomBytes = unsupported('Password hashing');
/** Checksums fall back to JavaScript when this throws. */
export const requireNative = unsupported('A native package');
export const importNative = unsupported('A native package');

function unsupported(feature: string): () => never {
  return () => {
    throw new Error(
      `${feature} is not available in a browser. Run the node with Node.js to use it.`,
    );
  };
}
