/** Node's `Buffer` for browsers: the `buffer` package, plus the later additions that nodes use. */
import { Buffer as PackageBuffer } from 'buffer/index.js';

export const BrowserBuffer = PackageBuffer as unknown as typeof Buffer;

const prototype = BrowserBuffer.prototype as Buffer;
const original = Object.create(null, Object.getOwnPropertyDescriptors(prototype)) as Buffer;
const from = PackageBuffer.from.bind(PackageBuffer);

/** The package accepts only its own class where Node accepts any `Uint8Array`. */
function asBuffer(bytes: Uint8Array): Buffer {
  return BrowserBuffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

Object.assign(BrowserBuffer, {
  // The package's base64 decoder accepts both alphabets.
  from: (value: string, encoding?: string, ...rest: []) =>
    from(value, encoding === 'base64url' ? 'base64' : encoding, ...rest),
});

Object.assign(prototype, {
  toString(this: Buffer, encoding?: BufferEncoding, start?: number, end?: number): string {
    if (encoding !== 'base64url') return original.toString.call(this, encoding, start, end);
    const base64 = this.toString('base64', start, end);
    return base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  },
  equals(this: Buffer, other: Uint8Array): boolean {
    return BrowserBuffer.compare(this, other) === 0;
  },
  copy(this: Buffer, target: Uint8Array, at?: number, start?: number, end?: number): number {
    return original.copy.call(this, asBuffer(target), at, start, end);
  },
  /** protobufjs uses `Buffer` only if it has this method. */
  utf8Write(this: Buffer, text: string, at: number): number {
    return this.write(text, at);
  },
});
