/**
 * Builds one record batch. Records are encoded directly into the batch's memory, with no object per
 * record. A record that does not fit leaves the batch unchanged.
 */
import { invariant } from '../model/invariant.ts';
import { withCrc } from './batch-header.ts';
import {
  attributeBits,
  batchHeaderBytes,
  batchMagic,
  batchPrefixBytes,
  layout,
} from './batch-layout.ts';
import type { CompressionCodec } from './compression/codec.ts';
import { writeInt64 } from './int64.ts';
import {
  type BufferAllocator,
  type RecordBytes,
  type RecordHeaders,
  RecordWriter,
} from './record-writer.ts';

export interface BatchBuilderOptions {
  /** The maximum uncompressed size of the batch. */
  readonly maxBytes: number;
  /** The size of the initial allocation. The batch grows as needed. */
  readonly expectedBytes?: number;
  /** A buffer to use instead of the initial allocation. Must be larger than a batch header. */
  readonly memory?: Buffer | undefined;
  /** Supplies more memory as the batch grows. */
  readonly allocator?: BufferAllocator | undefined;
}

/** The settings that are known only when the batch is sent. */
export interface BatchSeal {
  /** For a non-idempotent producer, this and the next two fields are -1. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  /** Whether the batch belongs to the producer's current transaction. */
  readonly isTransactional?: boolean | undefined;
  /** Used if it makes the batch smaller. */
  readonly codec?: CompressionCodec | undefined;
}

/** The seal of a producer that is not idempotent. */
export const unsequenced: BatchSeal = { producerId: -1, producerEpoch: -1, baseSequence: -1 };

const defaultExpectedBytes = 16 * 1024;
/** The typical size of a record's attributes, two deltas and header count. */
const typicalOverheadBytes = 6;
const lowRange = 2 ** 27;

/**
 * Extends its writer instead of holding one: with many open batches, each object is a cache miss.
 */
export class BatchBuilder extends RecordWriter {
  private readonly maxBytes: number;
  /** The end of the last accepted record. Anything after it belongs to a rejected one. */
  private end: number = batchHeaderBytes;
  private count = 0;
  /** The base timestamp, split into two small integers because V8 would box a large number. */
  private baseHigh = 0;
  private baseLow = 0;
  private maxTimestampDelta = 0;
  private isSealed = false;

  constructor(options: BatchBuilderOptions) {
    super(options.memory ?? allocateInitial(options), batchHeaderBytes, options.allocator);
    this.maxBytes = options.maxBytes;
  }

  get recordCount(): number {
    return this.count;
  }

  /** The current uncompressed size. */
  get byteLength(): number {
    return this.end;
  }

  /** After sealing, the whole buffer that backs the uncompressed batch. */
  get memory(): Buffer {
    return this.bytes;
  }

  /**
   * Appends a record, or returns false if it does not fit. If it does not fit an empty batch, it is
   * too large for the topic. `timestamp` is in milliseconds.
   */
  append(
    timestamp: number,
    key: RecordBytes,
    value: RecordBytes,
    headers?: RecordHeaders,
  ): boolean {
    invariant(!this.isSealed, 'cannot append to a sealed batch');
    invariant(
      Number.isSafeInteger(timestamp) && timestamp >= 0,
      'a timestamp must be a non-negative integer',
    );
    const minBytes = minFieldBytes(key) + minFieldBytes(value);
    if (this.end + minBytes > this.maxBytes) return false;
    if (this.count === 0) {
      this.baseHigh = Math.floor(timestamp / lowRange) | 0;
      this.baseLow = (timestamp % lowRange) | 0;
    }
    // Already an integer, but V8 would represent the difference of two large numbers as a double.
    const timestampDelta = Math.trunc(timestamp - this.baseTimestamp);
    this.rewindTo(this.end);
    this.begin(timestampDelta, this.count, minBytes + typicalOverheadBytes);
    this.field(key);
    this.field(value);
    this.headers(headers);
    this.finish();
    if (this.length > this.maxBytes) return false;
    this.end = this.length;
    if (timestampDelta > this.maxTimestampDelta) this.maxTimestampDelta = timestampDelta;
    this.count++;
    return true;
  }

  /** Finishes the batch, with base offset 0 and leader epoch -1. The builder cannot be reused. */
  seal(seal: BatchSeal = unsequenced): Buffer {
    invariant(this.count > 0 && !this.isSealed, 'only a non-empty, unsealed batch can be sealed');
    this.isSealed = true;
    this.rewindTo(this.end);
    const plain = this.joinChunks();
    const compressed = seal.codec?.compress(plain.subarray(batchHeaderBytes));
    if (
      seal.codec === undefined ||
      compressed === undefined ||
      compressed.length >= plain.length - batchHeaderBytes
    ) {
      return this.writeHeader(plain, 0, seal);
    }
    const batch = Buffer.allocUnsafe(batchHeaderBytes + compressed.length);
    batch.set(compressed, batchHeaderBytes);
    return this.writeHeader(batch, seal.codec.id, seal);
  }

  private get baseTimestamp(): number {
    return this.baseHigh * lowRange + this.baseLow;
  }

  private writeHeader(batch: Buffer, codecId: number, seal: BatchSeal): Buffer {
    const attributes =
      seal.isTransactional === true ? codecId | attributeBits.transactional : codecId;
    writeInt64(batch, 0, layout.baseOffset);
    batch.writeInt32BE(batch.length - batchPrefixBytes, layout.batchLength);
    batch.writeInt32BE(-1, layout.leaderEpoch);
    batch[layout.magic] = batchMagic;
    batch.writeInt16BE(attributes, layout.attributes);
    batch.writeInt32BE(this.count - 1, layout.lastOffsetDelta);
    writeInt64(batch, this.baseTimestamp, layout.baseTimestamp);
    writeInt64(batch, this.baseTimestamp + this.maxTimestampDelta, layout.maxTimestamp);
    writeInt64(batch, seal.producerId, layout.producerId);
    batch.writeInt16BE(seal.producerEpoch, layout.producerEpoch);
    batch.writeInt32BE(seal.baseSequence, layout.baseSequence);
    batch.writeInt32BE(this.count, layout.recordCount);
    return withCrc(batch);
  }
}

function allocateInitial({
  expectedBytes = defaultExpectedBytes,
  maxBytes,
}: BatchBuilderOptions): Buffer {
  return Buffer.allocUnsafeSlow(Math.max(batchHeaderBytes, Math.min(expectedBytes, maxBytes)));
}

/** A lower bound, used to reject an oversized record before copying any of it. */
function minFieldBytes(source: RecordBytes): number {
  return source === null || source === undefined ? 1 : source.length + 1;
}
