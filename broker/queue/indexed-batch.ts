/** Random access to the records of a batch, so that each worker receives only its own. */

import { redriveHeaders } from '../../proto/model/coordination/delivery.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { binarySearch } from '../../proto/model/primitives/binary-search.ts';
import { retainedBytes, totalLength } from '../../proto/model/primitives/buffer-retention.ts';
import { type BatchHeader, setAttributes } from '../../proto/records/batch-header.ts';
import {
  attributeBits,
  batchHeaderBytes,
  batchPrefixBytes,
  layout,
} from '../../proto/records/batch-layout.ts';
import { RecordCursor } from '../../proto/records/record-cursor.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { RawRecords } from '../storage/cleaner/batch-rewrite.ts';
import { type LogAccess } from './queue-logs.ts';

/** Larger slices are sent uncompressed, because compressing them would block the event loop. */
const maxRecompressedBytes = 256 * 1024;
/** A small compressed batch can hold millions of records. */
const recordsPerStep = 1_000;
const objectOverheadBytes = 700;

export class IndexedBatch {
  readonly header: BatchHeader;
  readonly #stored: Buffer;
  readonly #records: Buffer;
  /** For each record, its offset delta and its position in `#records`. */
  readonly #deltas: Uint32Array;
  readonly #starts: Uint32Array;
  #mayBeRedriven: boolean | undefined;

  private constructor(header: BatchHeader, stored: Buffer, records: Buffer) {
    this.header = header;
    this.#stored = stored;
    this.#records = records;
    this.#deltas = new Uint32Array(header.recordCount);
    this.#starts = new Uint32Array(header.recordCount);
  }

  /** Indexes the batch at `header.at`, given its uncompressed records. */
  static async open(
    bytes: Buffer,
    header: BatchHeader,
    records: Buffer,
    clock: Clock,
  ): Promise<IndexedBatch> {
    const batch = new IndexedBatch(
      header,
      bytes.subarray(header.at, header.at + header.byteLength),
      records,
    );
    const lane = schedulerOf(clock).current;
    const raw = new RawRecords({ bytes: records, from: 0, to: records.length }, header.recordCount);
    for (let index = 0; raw.next(); index++) {
      batch.#deltas[index] = raw.offsetDelta;
      batch.#starts[index] = raw.start;
      if (index % recordsPerStep === 1 && lane.mustYield(recordsPerStep / 10)) await lane.yield();
    }
    return batch;
  }

  /** The memory held in addition to the stored bytes. */
  get extraBytes(): number {
    const decompressed = this.header.compression === 0 ? 0 : retainedBytes([this.#records]);
    return objectOverheadBytes + 2 * this.#starts.byteLength + decompressed;
  }

  /** False if no record has a redrive's headers. Searching the bytes is cheaper than parsing them. */
  get mayBeRedriven(): boolean {
    this.#mayBeRedriven ??= this.#records.includes(redriveHeaders.group);
    return this.#mayBeRedriven;
  }

  offsetAt(index: number): Offset {
    return offset(
      this.header.baseOffset + (this.#deltas[index] ?? this.header.lastOffsetDelta + 1),
    );
  }

  /** The index of the first record at or after an offset. Compaction may have left gaps. */
  indexFrom(at: Offset): number {
    const delta = Math.max(0, at - this.header.baseOffset);
    if (this.#deltas[delta] === delta) return delta;
    return binarySearch(this.#deltas.length, (index) => this.offsetAt(index) < at);
  }

  /** The uncompressed size of a record. */
  bytesAt(index: number): number {
    return this.#startOf(index + 1) - this.#startOf(index);
  }

  /** A cursor on a record, which continues with the following ones. */
  cursorAt(index: number): RecordCursor {
    const cursor = this.cursorBefore(index);
    cursor.next();
    return cursor;
  }

  /** A cursor whose `next` moves to this record. */
  cursorBefore(index: number): RecordCursor {
    const header = { ...this.header, recordCount: this.header.recordCount - index };
    return new RecordCursor(header, {
      bytes: this.#records,
      from: this.#startOf(index),
      to: this.#records.length,
    });
  }

  /**
   * A batch with the records at these ascending indexes, shaped as if compaction had removed the rest.
   * Returns the stored batch if that is no larger.
   */
  slice(indexes: readonly number[], tryCompress: LogAccess['tryCompress']): Buffer {
    const { recordCount, compression, attributes } = this.header;
    if (indexes.length === recordCount) return this.#stored;
    const plain = this.#spans(indexes);
    const plainBytes = totalLength(plain);
    const compressed =
      compression === 0 || plainBytes > maxRecompressedBytes
        ? undefined
        : tryCompress({ bytes: Buffer.concat(plain), compression });
    const isCompressed = compressed !== undefined && compressed.length < plainBytes;
    const parts = [
      this.#stored.subarray(0, batchHeaderBytes),
      ...(isCompressed ? [compressed] : plain),
    ];
    if (totalLength(parts) >= this.#stored.length) return this.#stored;
    const batch = Buffer.concat(parts);
    batch.writeInt32BE(batch.length - batchPrefixBytes, layout.batchLength);
    batch.writeInt32BE(indexes.length, layout.recordCount);
    return setAttributes(batch, isCompressed ? attributes : attributes & ~attributeBits.codec);
  }

  /** One view for each run of adjacent records. */
  #spans(indexes: readonly number[]): Buffer[] {
    const spans: Buffer[] = [];
    let first: number | undefined;
    indexes.forEach((index, position) => {
      first ??= index;
      if (indexes[position + 1] === index + 1) return;
      spans.push(this.#records.subarray(this.#startOf(first), this.#startOf(index + 1)));
      first = undefined;
    });
    return spans;
  }

  #startOf(index: number): number {
    return this.#starts[index] ?? this.#records.length;
  }
}
