/**
 * Encodes records sequentially. A record's length prefix is known only afterwards, so the writer
 * leaves a gap of the expected size, and shifts the record in the rare case that it guessed wrong.
 *
 * When a buffer fills up, writing continues in small chunks that are joined once at the end.
 * Doubling would copy just as much, and a thousand open batches would hold several times their
 * size. A record never spans chunks.
 */
import { sizeOfVarint, writeVarint, writeVarlong } from './varint.ts';

/** A key or value. Strings are written as UTF-8. */
export type RecordBytes = Uint8Array | string | null | undefined;

export type HeaderPair = readonly [key: string, value: RecordBytes];
export type HeaderInput = HeaderPair | { readonly key: string; readonly value: RecordBytes };

/** Headers as an object, as pairs (which allow repeated keys), or as read from another record. */
export type RecordHeaders = Readonly<Record<string, RecordBytes>> | readonly HeaderInput[];

/** A pool that supplies a batch's chunks and gets them back once they are joined. */
export interface BufferAllocator {
  /** Returns a buffer of at least this size, or undefined if none is available. */
  acquire(bytes: number): Buffer | undefined;
  recycle(memory: Buffer): void;
}

/** A linked list of completed chunks, newest first. */
interface FullChunk {
  readonly memory: Buffer;
  readonly length: number;
  readonly previous: FullChunk | undefined;
}

/** A chunk exceeds this size only to fit a large record. */
export const batchChunkBytes = 16 * 1024;

const maxVarintBytes = 5;
/** The maximum size of a record's length, attributes, timestamp delta and offset delta. */
const maxRecordPrefixBytes = maxVarintBytes + 1 + 10 + maxVarintBytes;

export abstract class RecordWriter {
  /** The current chunk. */
  protected bytes: Buffer;
  /** The total capacity of all chunks. */
  bytesHeld: number;
  /** The write position in the current chunk. */
  private at: number;
  private recordAt = 0;
  private lengthBytes = 1;
  /** The bytes written to completed chunks. */
  private fullBytes = 0;
  private full: FullChunk | undefined;
  private readonly allocator: BufferAllocator | undefined;

  /** Starts writing to `memory` at position `at`. */
  constructor(memory: Buffer, at: number, allocator?: BufferAllocator) {
    this.bytes = memory;
    this.bytesHeld = memory.length;
    this.at = at;
    this.allocator = allocator;
  }

  /** The bytes written to all chunks. */
  protected get length(): number {
    return this.fullBytes + this.at;
  }

  /** Discards the last record, complete or not, by returning to an earlier length. */
  protected rewindTo(length: number): void {
    this.at = length - this.fullBytes;
  }

  /** Returns everything written as one contiguous buffer. */
  protected joinChunks(): Buffer {
    const { length, allocator } = this;
    if (this.full === undefined) return this.bytes.subarray(0, length);
    const last = { memory: this.bytes, length: this.at, previous: this.full };
    this.bytes = this.allocate(length);
    let end = length;
    for (let chunk: FullChunk | undefined = last; chunk !== undefined; chunk = chunk.previous) {
      end -= chunk.length;
      chunk.memory.copy(this.bytes, end, 0, chunk.length);
      allocator?.recycle(chunk.memory);
    }
    this.bytesHeld = this.bytes.length;
    this.at = length;
    this.fullBytes = 0;
    this.full = undefined;
    return this.bytes.subarray(0, length);
  }

  /** Starts a record. `expectedBodyBytes` determines the gap left for its length. */
  protected begin(timestampDelta: number, offsetDelta: number, expectedBodyBytes: number): void {
    this.recordAt = this.at;
    this.reserve(maxRecordPrefixBytes + expectedBodyBytes);
    this.lengthBytes = sizeOfVarint(expectedBodyBytes);
    const bytes = this.bytes;
    let at = this.at + this.lengthBytes;
    bytes[at++] = 0;
    at = writeVarlong(bytes, timestampDelta, at);
    this.at = writeVarint(bytes, offsetDelta, at);
  }

  /** Writes a length-prefixed, nullable key or value. */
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
    this.reserve(maxVarintBytes);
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
      this.reserve(maxVarintBytes);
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
    this.reserve(maxVarintBytes + length);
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
    this.reserve(maxVarintBytes + byteLength);
    const at = writeVarint(this.bytes, byteLength, this.at);
    // For pure ASCII, latin1 gives the same bytes and is faster.
    if (byteLength === length) this.bytes.write(source, at, length, 'latin1');
    else this.bytes.write(source, at, byteLength, 'utf8');
    this.at = at + byteLength;
  }

  /** Writes a short string in one pass. Returns false, without advancing, if it is not ASCII. */
  private shortAscii(source: string): boolean {
    this.reserve(1 + source.length);
    const at = this.at + 1; // Lengths below 64 take one byte.
    if (!writeShortAscii(this.bytes, source, at)) return false;
    this.bytes[this.at] = source.length * 2;
    this.at = at + source.length;
    return true;
  }

  private reserve(count: number): void {
    if (this.at + count > this.bytes.length) this.nextChunk(count);
  }

  /** Moves the partial record to a new chunk, with twice its size since more fields may follow. */
  private nextChunk(count: number): void {
    const { bytes: memory, recordAt, at } = this;
    const partialBytes = at - recordAt;
    this.bytes = this.allocate(
      Math.max(2 * partialBytes + count, Math.min(2 * memory.length, batchChunkBytes)),
    );
    this.bytesHeld += this.bytes.length;
    if (partialBytes > 0) memory.copy(this.bytes, 0, recordAt, at);
    this.recordAt = 0;
    this.at = partialBytes;
    this.fullBytes += recordAt;
    if (recordAt > 0) {
      this.full = { memory, length: recordAt, previous: this.full };
      return;
    }
    this.bytesHeld -= memory.length;
    this.allocator?.recycle(memory);
  }

  private allocate(bytes: number): Buffer {
    return this.allocator?.acquire(bytes) ?? Buffer.allocUnsafeSlow(bytes);
  }
}

export function isHeaderList(headers: RecordHeaders): headers is readonly HeaderInput[] {
  return Array.isArray(headers);
}

/** Normalizes a header to a pair. Invalid input is returned unchanged. */
export function headerPair(header: HeaderInput): HeaderPair {
  const hasKey = typeof header === 'object' && header !== null && 'key' in header;
  return hasKey && 'value' in header ? [header.key, header.value] : header;
}

/** Below this length, as with most keys and header names, a loop is faster than a native copy. */
export const shortBytes = 24;

/** Writes a short string as ASCII. Returns false, leaving partial output, if it is not ASCII. */
export function writeShortAscii(bytes: Uint8Array, source: string, at: number): boolean {
  for (let index = 0; index < source.length; index++) {
    const code = source.charCodeAt(index);
    if (code >= 0x80) return false;
    bytes[at + index] = code;
  }
  return true;
}

/** A record that the broker encodes itself. */
export interface PlainRecord {
  readonly key?: Buffer | undefined;
  readonly value?: Buffer | undefined;
  readonly headers: readonly { readonly key: string; readonly value?: Buffer | undefined }[];
  /** Defaults to the broker's wall clock. */
  readonly timestamp?: number | undefined;
}
