/**
 * Iterates over a batch's records without allocating an object for each. `next` decodes only
 * numbers. Keys, values and headers become views on demand, and each keeps the whole batch alive.
 *
 * Cursors come from `openBatch`, which has validated the records, so nothing here can fail.
 */
import { type Offset, offset } from '../model/offset.ts';
import type { BatchHeader } from './batch-header.ts';
import { attributeBits } from './batch-layout.ts';
import { ByteReader } from './byte-reader.ts';
import { createView } from './byte-view.ts';

/** The byte range of a batch's uncompressed records. */
export interface RecordSpan {
  readonly bytes: Buffer;
  readonly from: number;
  readonly to: number;
}

/** One header of a record. A key may occur more than once; their order is kept. */
export interface RecordHeader {
  readonly key: string;
  readonly value: Buffer | null;
}

const noHeaders: readonly RecordHeader[] = [];
const absent = -1;

export class RecordCursor {
  readonly header: BatchHeader;
  /** In milliseconds: the record's create time, or the log append time if the batch uses that. */
  timestamp = 0;

  private readonly bytes: Buffer;
  private readonly memory: ArrayBufferLike;
  private readonly memoryAt: number;
  private readonly reader: ByteReader;
  private readonly names = new HeaderNameCache();
  private readonly isAppendTime: boolean;
  private remaining: number;
  private recordEnd: number;
  private offsetDelta = 0;
  private keyAt = 0;
  private keyLength = absent;
  private valueAt = 0;
  private valueLength = absent;

  constructor(header: BatchHeader, span: RecordSpan) {
    this.header = header;
    this.bytes = span.bytes;
    this.memory = span.bytes.buffer;
    this.memoryAt = span.bytes.byteOffset;
    this.reader = new ByteReader(span.bytes, span.from, span.to);
    this.isAppendTime = (header.attributes & attributeBits.logAppendTime) !== 0;
    this.remaining = header.recordCount;
    this.recordEnd = span.from;
  }

  /** Moves to the next record; false after the last. */
  next(): boolean {
    if (this.remaining === 0) return false;
    this.remaining--;
    const reader = this.reader;
    reader.at = this.recordEnd;
    const length = reader.varint();
    this.recordEnd = reader.at + length;
    reader.at++; // The attributes of a record are unused.

    const delta = reader.varlong();
    this.timestamp = this.isAppendTime
      ? this.header.maxTimestamp
      : this.header.baseTimestamp + delta;
    this.offsetDelta = reader.varint();
    this.keyLength = reader.varint();
    this.keyAt = reader.at;
    if (this.keyLength > 0) reader.at += this.keyLength;
    this.valueLength = reader.varint();
    this.valueAt = reader.at;
    return true;
  }

  get offset(): Offset {
    return offset(this.header.baseOffset + this.offsetDelta);
  }

  /**
   * The stored size of the key, the value and the headers.
   * @internal
   */
  get byteLength(): number {
    return this.recordEnd - this.keyAt;
  }

  key(): Buffer | null {
    if (this.keyLength === absent) return null;
    return createView(this.memory, this.memoryAt + this.keyAt, this.keyLength);
  }

  value(): Buffer | null {
    if (this.valueLength === absent) return null;
    return createView(this.memory, this.memoryAt + this.valueAt, this.valueLength);
  }

  /** Counts the headers without allocating them. A small compressed batch can hold millions. */
  headerCount(): number {
    const reader = this.reader;
    reader.at = this.valueAt + (this.valueLength === absent ? 0 : this.valueLength);
    return reader.varint();
  }

  /** Returns all headers, or the first `maxCount`. */
  headers(maxCount?: number): readonly RecordHeader[] {
    // This also positions the reader at the first header.
    const all = this.headerCount();
    const count = Math.min(all, maxCount ?? all);
    if (count <= 0) return noHeaders;
    const first = this.readHeader();
    if (count === 1) return [first];
    const headers = [first];
    for (let index = 1; index < count; index++) headers.push(this.readHeader());
    return headers;
  }

  private readHeader(): RecordHeader {
    const reader = this.reader;
    const keyLength = reader.varint();
    const key = this.names.read(this.bytes, reader.at, keyLength);
    reader.at += keyLength;
    return { key, value: this.view(reader.varint()) };
  }

  private view(length: number): Buffer | null {
    if (length === absent) return null;
    const from = this.reader.at;
    this.reader.at += length;
    return createView(this.memory, this.memoryAt + from, length);
  }
}

const maxCachedNames = 16;
/** For longer names, comparing byte by byte is no faster than decoding. */
const maxCachedNameBytes = 48;

/** Interns header names, which repeat across records. Comparing bytes is cheaper than decoding. */
class HeaderNameCache {
  /** Only ASCII names, whose char codes equal their bytes. */
  private readonly names: string[] = [];
  private nextSlot = 0;
  /** The likely index of the next name, as records tend to repeat the same names in order. */
  private guess = 0;

  read(bytes: Buffer, at: number, length: number): string {
    const likely = this.names[this.guess];
    if (likely !== undefined && matchesName(likely, bytes, at, length)) {
      this.guess = this.guess + 1 === this.names.length ? 0 : this.guess + 1;
      return likely;
    }
    return this.search(bytes, at, length);
  }

  private search(bytes: Buffer, at: number, length: number): string {
    if (length > maxCachedNameBytes) return bytes.toString('utf8', at, at + length);
    const index = this.names.findIndex((name) => matchesName(name, bytes, at, length));
    const known = this.names[index];
    if (known === undefined) return this.remember(bytes.toString('utf8', at, at + length), length);
    this.guess = index + 1 === this.names.length ? 0 : index + 1;
    return known;
  }

  private remember(name: string, byteLength: number): string {
    if (name.length === byteLength) {
      this.names[this.nextSlot] = name;
      this.nextSlot = (this.nextSlot + 1) % maxCachedNames;
    }
    return name;
  }
}

/** Whether the bytes spell an ASCII name. */
export function matchesName(name: string, bytes: Buffer, at: number, length: number): boolean {
  if (name.length !== length) return false;
  for (let index = 0; index < length; index++) {
    if (name.charCodeAt(index) !== bytes[at + index]) return false;
  }
  return true;
}
