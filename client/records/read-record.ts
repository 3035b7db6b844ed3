/**
 * Records and batches as they are read. Keys, values and headers are views of the batch's memory.
 */
import { isUtf8 } from 'node:buffer';
import { inspect } from 'node:util';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import {
  type LeaderEpoch,
  leaderEpoch,
  type Offset,
  offsetAfter,
} from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import { attributeBits } from '../../proto/records/batch-layout.ts';
import { openBatch } from '../../proto/records/open-batch.ts';
import { RecordCursor, type RecordHeader } from '../../proto/records/record-cursor.ts';
import { preview } from '../validation.ts';

/**
 * A record from a reader or consumer. Its key, value and headers share the memory of the fetched
 * batch, so copy them if you keep them for long.
 */
export class ReadRecord {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** Milliseconds since the Unix epoch. */
  readonly timestamp: number;
  /** The key, or null if the record has none. */
  readonly key: Buffer | null;
  /** The value, or null if the record has none (a tombstone in a compacted topic). */
  readonly value: Buffer | null;
  /** The headers in their original order. Names may repeat. */
  readonly headers: readonly RecordHeader[];
  /** The leader epoch in which the record was written. */
  readonly leaderEpoch: number;
  // A field rather than a getter, so that copies of the record (to a worker, for example) keep it.
  /** The record's offset in its partition. */
  readonly offset: bigint;
  readonly #range: PartitionRange;

  /** @internal */
  constructor(range: PartitionRange, cursor: RecordCursor) {
    this.#range = range;
    this.topic = range.topic;
    this.partition = range.partition;
    this.timestamp = cursor.timestamp;
    this.key = cursor.key();
    this.value = cursor.value();
    this.headers = cursor.headers();
    this.leaderEpoch = cursor.header.leaderEpoch;
    this.offset = BigInt(cursor.offset);
  }

  /** The topic's unique ID. A topic that is deleted and recreated gets a new one. */
  get topicId(): string {
    return this.#range.topicId;
  }

  /** @internal */
  static rangeOf(read: ReadRecord | ReadBatch): PartitionRange {
    return read instanceof ReadRecord ? read.#range : read.place;
  }

  /** The value as UTF-8 text; empty if there is none. */
  text(): string {
    return this.value?.toString() ?? '';
  }

  /**
   * The value parsed as JSON; null if there is none.
   * @throws `SCHEMA_MISMATCH` if the value is not JSON.
   */
  json(): unknown {
    try {
      return this.value === null ? null : JSON.parse(this.text());
    } catch (cause) {
      const { topic, partition, offset } = this;
      throw new HighwaterError(
        'SCHEMA_MISMATCH',
        `invalid value at offset ${offset} of ${topic}/${partition}: expected JSON, not ${preview(this.text())}`,
        { cause, details: { topic, partition, offset: String(offset), part: 'value' } },
      );
    }
  }

  /** The value of the first header with this name, or undefined if there is none. */
  header(name: string): Buffer | null | undefined {
    return this.headers.find((header) => header.key === name)?.value;
  }

  /**
   * Returns the record's fields. The offset becomes a string, and bytes become text, or `{ base64 }`
   * if they are not UTF-8.
   */
  toJSON(): Record<string, unknown> {
    const fields = this.#fields((bytes) => ({ base64: bytes.toString('base64') }));
    return { ...fields, offset: this.offset.toString() };
  }

  /** Returns the fields that `console.log` shows. */
  [inspect.custom](): Record<string, unknown> {
    return this.#fields((bytes) => bytes);
  }

  #fields(showBinary: (bytes: Buffer) => unknown): Record<string, unknown> {
    const show = (bytes: Buffer | null): unknown =>
      bytes && (isUtf8(bytes) ? bytes.toString() : showBinary(bytes));
    const { topic, partition, offset, leaderEpoch: epoch, timestamp } = this;
    const headers = this.headers.map(({ key, value }) => ({ key, value: show(value) }));
    return {
      topic,
      partition,
      offset,
      leaderEpoch: epoch,
      timestamp,
      key: show(this.key),
      value: show(this.value),
      headers,
    };
  }
}

/** The partition that a batch came from, and the range of offsets to deliver from it. */
export interface PartitionRange {
  readonly topicId: TopicId;
  readonly topic: string;
  readonly partition: number;
  /** Inclusive. */
  readonly from: Offset;
  /** Exclusive. */
  readonly to: Offset | undefined;
  /** Set by consumers, to recognize records that were delivered before a seek. */
  readonly seekId?: symbol;
}

/** A record batch as stored in the log. Iterate it to get its records. */
export class ReadBatch implements Iterable<ReadRecord> {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** The decoded batch header. */
  readonly header: BatchHeader;
  /** @internal */
  readonly place: PartitionRange;
  readonly #bytes: Buffer;

  /** @internal */
  constructor(range: PartitionRange, bytes: Buffer, header: BatchHeader) {
    this.topic = range.topic;
    this.partition = range.partition;
    this.header = header;
    this.place = range;
    this.#bytes = bytes;
  }

  /** The topic's unique ID. A topic that is deleted and recreated gets a new one. */
  get topicId(): string {
    return this.place.topicId;
  }

  /** The first offset of the batch, which may precede the requested range. */
  get baseOffset(): bigint {
    return BigInt(this.header.baseOffset);
  }

  /** The offset after the batch, as a number. */
  get endOffset(): Offset {
    return offsetAfter(this.header.lastOffset, 1);
  }

  /** The leader epoch in which the batch was written. */
  get leaderEpoch(): LeaderEpoch {
    return leaderEpoch(Math.max(0, this.header.leaderEpoch));
  }

  /** The last offset of the batch, inclusive. */
  get lastOffset(): bigint {
    return BigInt(this.header.lastOffset);
  }

  /** The number of records in the batch, including any outside the requested range. */
  get recordCount(): number {
    return this.header.recordCount;
  }

  /** The stored size of the batch in bytes, after compression. */
  get byteLength(): number {
    return this.header.byteLength;
  }

  /** Iterates the records within the requested range. */
  *[Symbol.iterator](): IterableIterator<ReadRecord> {
    const cursor = this.cursor();
    for (;;) {
      const record = nextRecord(this.place, cursor);
      if (record === undefined) return;
      yield record;
    }
  }

  /**
   * Returns a cursor over all records of the batch, which allocates no object per record.
   * @throws If the batch is corrupt.
   */
  cursor(): RecordCursor {
    const opened = openBatch(this.#bytes, this.header);
    if (opened instanceof RecordCursor) return opened;
    throw new HighwaterError(opened.code, opened.reason, {
      details: { topic: this.topic, partition: this.partition, offset: this.header.baseOffset },
    });
  }

  /** @internal The buffer that holds the batch at `header.at`. */
  get buffer(): Buffer {
    return this.#bytes;
  }

  /** True for control batches, which readers and consumers skip. */
  get isControl(): boolean {
    return (this.header.attributes & attributeBits.control) !== 0;
  }
}

/** Returns the next record in the requested range. */
export function nextRecord(range: PartitionRange, cursor: RecordCursor): ReadRecord | undefined {
  return advanceInRange(range, cursor) ? new ReadRecord(range, cursor) : undefined;
}

/** Advances to the next record in the requested range. Returns false if there is none. */
function advanceInRange(range: PartitionRange, cursor: RecordCursor): boolean {
  while (cursor.next()) {
    const { offset } = cursor;
    if (offset >= range.from) return range.to === undefined || offset < range.to;
  }
  return false;
}
