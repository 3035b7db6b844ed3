/** Reads and writes the primitive types of Kafka's protocol. All integers are big-endian. */
import { HighwaterError } from '../model/errors.ts';
import { nameLengthError, tooManyElements } from '../model/limits/request-limits.ts';
import { createView } from '../records/byte-view.ts';

/**
 * Maximum array elements and tagged fields in one message. An element can take one byte on the wire
 * and a hundred on the heap, so the frame size alone does not bound memory or decoding time.
 */
export const maxMessageElements = 250_000;

/**
 * V8 hashes a string of over 16,383 characters by its length alone, so a Map of many such keys takes
 * quadratic time. The threshold leaves room for a prefix.
 */
const longStringBytes = 16_000;
const maxLongStrings = 64;

/** Below this size, copying a payload is cheaper than sending it as a separate chunk. */
const minChunkBytes = 1024;
const initialBlockBytes = 256;
const maxBlockBytes = 64 * 1024;

const uuidBytes = 16;
const uuidGroups = /^(.{8})(.{4})(.{4})(.{4})/;
/**
 * The last UUID that was read, by its first byte. Requests keep naming the same topics, and a reused
 * string is neither formatted nor hashed again.
 */
const recentUuids = Array.from<{ readonly text: string; readonly bytes: number[] } | undefined>({
  length: 256,
});

export function malformed(reason: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', `malformed Kafka message: ${reason}`);
}

/** A cursor over one frame. Throws INVALID_REQUEST instead of reading past its end. */
export class MessageReader {
  readonly bytes: Buffer;
  readonly #maxElements: number;
  #position = 0;
  #elementCount = 0;
  #longStringCount = 0;
  #refusal: HighwaterError | undefined;

  constructor(bytes: Buffer, maxElements = maxMessageElements) {
    this.bytes = bytes;
    this.#maxElements = Math.min(maxElements, maxMessageElements);
  }

  get remaining(): number {
    return this.bytes.length - this.#position;
  }

  /** The number of array elements and tagged fields so far, which approximates the heap used. */
  get elementCount(): number {
    return this.#elementCount;
  }

  /**
   * Why the message must not be served as a request, although it is well formed. Decoding goes on,
   * because an error response has to list the items of the request.
   */
  get refusal(): HighwaterError | undefined {
    return this.#refusal;
  }

  /** Consumes `length` bytes and returns the position of the first. */
  advance(length: number): number {
    if (length < 0 || length > this.remaining)
      throw malformed(`a field has ${length} bytes, but ${this.remaining} remain`);
    this.#position += length;
    return this.#position - length;
  }

  /** Checks a declared element count before anything is allocated for it. */
  countElements(count: number): void {
    if (count > this.remaining)
      throw malformed(`a list has ${count} elements, but ${this.remaining} bytes remain`);
    this.#elementCount += count;
    if (this.#elementCount <= this.#maxElements) return;
    this.#refusal ??= tooManyElements(this.#maxElements);
    // Beyond this, even an error for each item would take too long.
    if (this.#elementCount > Math.min(2 * this.#maxElements, maxMessageElements))
      throw tooManyElements(this.#maxElements);
  }

  int8(): number {
    return this.bytes.readInt8(this.advance(1));
  }

  int16(): number {
    return this.bytes.readInt16BE(this.advance(2));
  }

  int32(): number {
    return this.bytes.readInt32BE(this.advance(4));
  }

  /** An unsigned 32-bit integer, in groups of seven bits with the lowest first. */
  varint(): number {
    let value = 0;
    for (let shift = 0; shift < 32; shift += 7) {
      const byte = this.int8();
      value |= (byte & 0x7f) << shift;
      if (byte >= 0) return value >>> 0;
    }
    throw malformed('a varint has more than 5 bytes');
  }

  uuid(): string {
    const { bytes } = this;
    const at = this.advance(uuidBytes);
    const slot = bytes[at] as number;
    const known = recentUuids[slot];
    if (known?.bytes.every((byte, index) => byte === bytes[at + index])) return known.text;
    const text = bytes.toString('hex', at, at + uuidBytes).replace(uuidGroups, '$1-$2-$3-$4-');
    recentUuids[slot] = { text, bytes: Array.from(bytes.subarray(at, at + uuidBytes)) };
    return text;
  }

  text(length: number): string {
    if (length === 0) return '';
    if (length > longStringBytes && ++this.#longStringCount > maxLongStrings)
      throw malformed(
        `it has more than ${maxLongStrings} strings of over ${longStringBytes} bytes`,
      );
    const start = this.advance(length);
    return this.bytes.toString('utf8', start, start + length);
  }

  /** Reads a string, and sets `refusal` if it is too long for a name. */
  name(length: number, field: string): string {
    const name = this.text(length);
    this.#refusal ??= nameLengthError(field, name);
    return name;
  }

  /** The next bytes, uncopied. The view retains the whole frame. */
  view(length: number): Buffer {
    return createView(this.bytes.buffer, this.bytes.byteOffset + this.advance(length), length);
  }
}

/** Builds a message as a list of chunks, so that large payloads are never copied. */
export class MessageWriter {
  readonly #chunks: Uint8Array[] = [];
  #block = Buffer.allocUnsafe(initialBlockBytes);
  /** The bytes of the block from `#start` to `#position` are written, but not yet in `#chunks`. */
  #start = 0;
  #position = 0;
  #chunkedBytes = 0;

  get length(): number {
    return this.#chunkedBytes + this.#position - this.#start;
  }

  int8(value: number): void {
    this.#position = this.#reserve(1).writeInt8(value, this.#position);
  }

  int16(value: number): void {
    this.#position = this.#reserve(2).writeInt16BE(value, this.#position);
  }

  int32(value: number): void {
    this.#position = this.#reserve(4).writeInt32BE(value, this.#position);
  }

  float64(value: number): void {
    this.#position = this.#reserve(8).writeDoubleBE(value, this.#position);
  }

  varint(value: number): void {
    const block = this.#reserve(5);
    let rest = value;
    for (; rest > 0x7f; rest >>>= 7) block[this.#position++] = (rest & 0x7f) | 0x80;
    block[this.#position++] = rest;
  }

  uuid(value: string): void {
    const known = recentUuids[Number.parseInt(value.slice(0, 2), 16)];
    if (known?.text !== value) return this.text(value.replaceAll('-', ''), uuidBytes, 'hex');
    const block = this.#reserve(uuidBytes);
    for (const byte of known.bytes) block[this.#position++] = byte;
  }

  /** Writes `value`, whose encoded size is `length`. */
  text(value: string, length: number, encoding: 'utf8' | 'hex'): void {
    const written = this.#reserve(length).write(value, this.#position, length, encoding);
    if (written !== length)
      throw new RangeError(`"${value}" is not ${length} bytes of ${encoding}`);
    this.#position += length;
  }

  /** The caller must not modify `bytes` afterwards. */
  payload(bytes: Uint8Array): void {
    if (bytes.length < minChunkBytes) {
      this.#reserve(bytes.length).set(bytes, this.#position);
      this.#position += bytes.length;
      return;
    }
    this.#closeChunk();
    this.#chunks.push(bytes);
    this.#chunkedBytes += bytes.length;
  }

  /** Like `finish`, and overwrites the first four bytes with the length of the rest. */
  finishFrame(): Uint8Array[] {
    const chunks = this.finish();
    (chunks[0] as Buffer).writeInt32BE(this.length - 4);
    return chunks;
  }

  finish(): Uint8Array[] {
    this.#closeChunk();
    return this.#chunks;
  }

  /** Returns a block with space for `length` bytes at `#position`. */
  #reserve(length: number): Buffer {
    if (this.#position + length <= this.#block.length) return this.#block;
    this.#closeChunk();
    const grown = Math.min(4 * this.#block.length, maxBlockBytes);
    this.#block = Buffer.allocUnsafe(Math.max(length, grown));
    this.#start = 0;
    this.#position = 0;
    return this.#block;
  }

  #closeChunk(): void {
    const length = this.#position - this.#start;
    if (length === 0) return;
    this.#chunks.push(createView(this.#block.buffer, this.#block.byteOffset + this.#start, length));
    this.#chunkedBytes += length;
    this.#start = this.#position;
  }
}
