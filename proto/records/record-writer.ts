/**
 * Writes records one behind the other. The length of a record stands before it and is known only
 * after it: space for the expected form is left and patched, and the record moves by a byte or two in
 * the rare case that the length takes another size.
 *
 * What outgrows its memory goes on in small pieces, which are joined once, at the end. Memory that doubled
 * would be copied as much, and a thousand open batches would hold several times their records.
 *
 * Invariant: a record lies in one piece.
 */
import { shortBytes, writeShortAscii } from './short-ascii.ts';
import { sizeOfVarint, writeVarint, writeVarlong } from './varint.ts';

/** A key or value. Strings are written as UTF-8. */
export type RecordBytes = Uint8Array | string | null | undefined;

type HeaderPair = readonly [key: string, value: RecordBytes];
type GivenHeader = HeaderPair | { readonly key: string; readonly value: RecordBytes };

/** Headers as an object; as pairs where a key occurs more than once; or as those of a record that was read. */
export type RecordHeaders = Readonly<Record<string, RecordBytes>> | readonly GivenHeader[];

/** Where memory for a batch comes from, and where its pieces go once they are joined. */
export interface BufferAllocator {
  /** For at least so many bytes; undefined if it has none that fits. */
  acquire(bytes: number): Buffer | undefined;
  recycle(memory: Buffer): void;
}

/** Memory that takes no more records, and the piece before it. */
interface FullPiece {
  readonly memory: Buffer;
  readonly length: number;
  readonly before: FullPiece | undefined;
}

/** A piece is larger only for a record that needs it. */
export const batchChunkBytes = 16 * 1024;

const varintBytesMax = 5;
/** The head of a record: length, attributes, timestamp delta, offset delta. */
const recordHeadBytesMax = varintBytesMax + 1 + 10 + varintBytesMax;

export abstract class RecordWriter {
  /** The piece that is written to. */
  protected bytes: Buffer;
  /** Memory of all pieces. */
  bytesHeld: number;
  /** Where the next byte goes in the piece. */
  private at: number;
  private recordAt = 0;
  private lengthBytes = 1;
  /** What the full pieces have together. */
  private fullBytes = 0;
  private full: FullPiece | undefined;
  private readonly source: BufferAllocator | undefined;

  /** Writes into `memory` from `at` on; further pieces are the source's, if it has some. */
  constructor(memory: Buffer, at: number, source?: BufferAllocator) {
    this.bytes = memory;
    this.bytesHeld = memory.length;
    this.at = at;
    this.source = source;
  }

  /** Bytes so far, in all pieces. */
  protected get length(): number {
    return this.fullBytes + this.at;
  }

  /** Drops the last record, whole or not, by going back to the length before it. */
  protected cutTo(length: number): void {
    this.at = length - this.fullBytes;
  }

  /** All that was written, in one piece. */
  protected joined(): Buffer {
    const { length, source } = this;
    if (this.full === undefined) return this.bytes.subarray(0, length);
    const last = { memory: this.bytes, length: this.at, before: this.full };
    this.bytes = this.memoryFor(length);
    let end = length;
    for (let piece: FullPiece | undefined = last; piece !== undefined; piece = piece.before) {
      end -= piece.length;
      piece.memory.copy(this.bytes, end, 0, piece.length);
      source?.recycle(piece.memory);
    }
    this.bytesHeld = this.bytes.length;
    this.at = length;
    this.fullBytes = 0;
    this.full = undefined;
    return this.bytes.subarray(0, length);
  }

  /** Starts a record. `bodyBytesExpected` says how much space to leave for its length. */
  protected begin(timestampDelta: number, offsetDelta: number, bodyBytesExpected: number): void {
    this.recordAt = this.at;
    this.reserve(recordHeadBytesMax + bodyBytesExpected);
    this.lengthBytes = sizeOfVarint(bodyBytesExpected);
    const bytes = this.bytes;
    let at = this.at + this.lengthBytes;
    bytes[at++] = 0;
    at = writeVarlong(bytes, timestampDelta, at);
    this.at = writeVarint(bytes, offsetDelta, at);
  }

  /** A key or value: its length and its bytes, or null. */
  protected field(source: RecordBytes): void {
    if (source === null || source === undefined) {
      this.reserve(1);
      this.bytes[this.at++] = 1; // The zigzag form of -1.
    } else if (typeof source === 'string') {
      this.text(source);
    } else {
      this.raw(source);
    }
  }

  protected headers(headers: RecordHeaders | undefined): void {
    this.reserve(varintBytesMax);
    if (headers === undefined) {
      this.bytes[this.at++] = 0;
    } else if (isHeaderList(headers)) {
      this.at = writeVarint(this.bytes, headers.length, this.at);
      for (const header of headers) {
        const [key, value] = headerPair(header);
        this.text(key);
        this.field(value);
      }
    } else {
      this.headerObject(headers);
    }
  }

  /** Writes the length of the record into the space left for it. */
  protected finish(): void {
    const length = this.at - this.recordAt - this.lengthBytes;
    const size = sizeOfVarint(length);
    if (size !== this.lengthBytes) {
      this.reserve(varintBytesMax);
      this.bytes.copyWithin(this.recordAt + size, this.at - length, this.at);
      this.at += size - this.lengthBytes;
    }
    writeVarint(this.bytes, length, this.recordAt);
  }

  private headerObject(headers: Readonly<Record<string, RecordBytes>>): void {
    const keys = Object.keys(headers);
    this.at = writeVarint(this.bytes, keys.length, this.at);
    for (const key of keys) {
      this.text(key);
      this.field(headers[key]);
    }
  }

  private raw(source: Uint8Array): void {
    const length = source.length;
    this.reserve(varintBytesMax + length);
    const at = writeVarint(this.bytes, length, this.at);
    if (length < shortBytes) {
      for (let index = 0; index < length; index++) this.bytes[at + index] = source[index] as number;
    } else {
      this.bytes.set(source, at);
    }
    this.at = at + length;
  }

  private text(source: string): void {
    const length = source.length;
    if (length < shortBytes && this.shortAscii(source)) return;
    const byteLength = Buffer.byteLength(source);
    this.reserve(varintBytesMax + byteLength);
    const at = writeVarint(this.bytes, byteLength, this.at);
    // Where every character is one byte, the plain copy is the fastest.
    if (byteLength === length) this.bytes.write(source, at, length, 'latin1');
    else this.bytes.write(source, at, byteLength, 'utf8');
    this.at = at + byteLength;
  }

  /** Writes a short string in one pass; false, with nothing kept, if it is not pure ASCII. */
  private shortAscii(source: string): boolean {
    this.reserve(1 + source.length);
    const at = this.at + 1; // Lengths below 64 take one byte.
    if (!writeShortAscii(this.bytes, source, at)) return false;
    this.bytes[this.at] = source.length * 2;
    this.at = at + source.length;
    return true;
  }

  private reserve(count: number): void {
    if (this.at + count > this.bytes.length) this.nextPiece(count);
  }

  /** What there is of the record moves along. One that has to move gets twice the room: it may have many fields. */
  private nextPiece(count: number): void {
    const { bytes: memory, recordAt, at } = this;
    const begun = at - recordAt;
    this.bytes = this.memoryFor(
      Math.max(2 * begun + count, Math.min(2 * memory.length, batchChunkBytes)),
    );
    this.bytesHeld += this.bytes.length;
    if (begun > 0) memory.copy(this.bytes, 0, recordAt, at);
    this.recordAt = 0;
    this.at = begun;
    this.fullBytes += recordAt;
    if (recordAt > 0) {
      this.full = { memory, length: recordAt, before: this.full };
      return;
    }
    this.bytesHeld -= memory.length;
    this.source?.recycle(memory);
  }

  private memoryFor(bytes: number): Buffer {
    return this.source?.acquire(bytes) ?? Buffer.allocUnsafeSlow(bytes);
  }
}

/** Whether headers were given one by one. */
export function isHeaderList(headers: RecordHeaders): headers is readonly GivenHeader[] {
  return Array.isArray(headers);
}

/** A header as a pair, however it was given. What is no header stays as it is. */
export function headerPair(header: GivenHeader): HeaderPair {
  const isRead = typeof header === 'object' && header !== null && 'key' in header;
  return isRead && 'value' in header ? [header.key, header.value] : header;
}
