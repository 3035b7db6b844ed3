/**
 * A record batch from its first record to its outcome. `PartitionQueue` drives its state.
 *
 * Invariants:
 * 1. Every attempt sends the same bytes. Only a batch that was certainly not written may be split,
 *    or copied with a new sequence.
 * 2. `mayBeWritten` never returns to false.
 */

import type { Acks } from '../../../proto/model/acks.ts';
import type { LockGuard } from '../../../proto/model/coordination/locks.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { readBatchHeader, withCrc } from '../../../proto/records/batch-header.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import type { CompressionCodec } from '../../../proto/records/compression/codec.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { BufferAllocator } from '../../../proto/records/record-writer.ts';
import { sequenceAfter } from './producer-sequence.ts';

/** Identifies a batch for deduplication. A retry carries the same values. */
export interface BatchSequence {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly transactionalId?: string;
}

/** The settings that a batch is created with. */
export interface BatchPlan<Waiters> {
  readonly acks: Acks;
  /** Callers waiting for the outcome. */
  readonly waiters: Waiters;
  readonly maxBytes: number;
  readonly expectedBytes: number;
  /** The buffer to return to the pool once neither the batch nor the transport uses it. */
  memory: Buffer | undefined;
  /** Provides more memory if the batch outgrows its buffer. */
  readonly allocator?: BufferAllocator;
  readonly deadlineMs: number;
  /** Accepts no records after its initial ones, as for an atomic or conditional write. */
  readonly isExclusive: boolean;
  readonly expectedOffset: Offset | undefined;
  readonly guard?: LockGuard | undefined;
}

/**
 * - `open`: accepts records.
 * - `ready`: closed and waiting to be sent or retried.
 * - `in-flight`: waiting for a response.
 * - `rejected`: waiting for the responses to the other in-flight batches, to preserve order.
 * - `done`: removed from the queue.
 */
type BatchState = 'open' | 'ready' | 'in-flight' | 'rejected' | 'done';

/**
 * A batch that fills less of its buffer is copied out, so it does not hold the buffer in flight.
 */
const minFillRatio = 1 / 4;

const unsequenced: BatchSequence = { producerId: -1, producerEpoch: -1, baseSequence: -1 };

export class ProducerBatch<Waiters> {
  readonly plan: BatchPlan<Waiters>;
  state: BatchState = 'open';
  #builder: BatchBuilder | undefined;
  /** Bytes currently charged to the producer's memory limit. */
  bytesCounted = 0;
  #bytes: Buffer | undefined;
  /** Attempts so far. Responses to earlier attempts are ignored. */
  attempts = 0;
  /**
   * Later batches acknowledged before this one, whose request may be waiting for a slower
   * partition.
   */
  overtakenBy = 0;
  /** Some attempt may have been applied. */
  mayBeWritten = false;
  /** The error of the last attempt. */
  failure: HighwaterError | undefined;
  /** Why its partition could send nothing, when that was last checked. */
  blockedBy: HighwaterError | undefined;
  /**
   * The waiters were already notified of a timeout, but the batch stays queued to preserve order.
   */
  isReported = false;
  sequence: BatchSequence | undefined;
  /** Creation order among all batches of the producer. */
  serial = 0;
  /** Shared by all batches split from one original, which also share its `serial`. */
  splits: { unresolved: number } | undefined;
  #recordCount = 0;
  #bytesHeld = 0;

  constructor(plan: BatchPlan<Waiters>, builder: BatchBuilder) {
    this.plan = plan;
    this.#builder = builder;
  }

  get canSplit(): boolean {
    return !this.mayBeWritten && !this.plan.isExclusive && this.recordCount > 1;
  }

  /** A retry is in flight, and all earlier attempts were certainly not written. */
  get isRetryInFlight(): boolean {
    return this.state === 'in-flight' && this.failure !== undefined && !this.mayBeWritten;
  }

  get recordCount(): number {
    return this.#builder?.recordCount ?? this.#recordCount;
  }

  /** The encoded size, or an upper bound before the batch is sealed. */
  get byteLength(): number {
    return this.#bytes?.length ?? this.#builder?.byteLength ?? 0;
  }

  get bytesHeld(): number {
    return this.#builder?.bytesHeld ?? this.#bytesHeld;
  }

  /** The sealed bytes were compressed or copied, so the pooled buffer is no longer needed. */
  get isCopiedOut(): boolean {
    return this.#bytes !== undefined && this.#bytes.buffer !== this.plan.memory?.buffer;
  }

  /** Why the batch is still incomplete, if that is known. */
  get lastError(): HighwaterError | undefined {
    return this.state === 'done' ? undefined : (this.failure ?? this.blockedBy);
  }

  /**
   * Replaces the records. The old buffer is not recycled, because the transport may still hold it.
   */
  replaceRecords(builder: BatchBuilder): void {
    this.#builder = builder;
    this.#bytes = undefined;
    this.plan.memory = undefined;
  }

  /** Returns the bytes to send. `sequence` is undefined for a batch that is not idempotent. */
  seal(sequence: BatchSequence | undefined, codec: CompressionCodec | undefined): Buffer {
    const sealed = this.#bytes;
    if (sealed === undefined) {
      const builder = this.#builder;
      invariant(builder !== undefined, 'a batch without bytes has a builder');
      this.#recordCount = builder.recordCount;
      const { producerId, producerEpoch, baseSequence } = sequence ?? unsequenced;
      const isTransactional = sequence?.transactionalId !== undefined;
      const encoded = builder.seal({
        producerId,
        producerEpoch,
        baseSequence,
        codec,
        isTransactional,
      });
      const { memory } = builder;
      this.plan.memory = memory;
      // A compressed batch has its own memory; an uncompressed one is a view of the builder's
      // buffer.
      const isUncompressed = encoded.length === builder.byteLength;
      const isMostlyEmpty = isUncompressed && encoded.length < memory.length * minFillRatio;
      this.#bytes = isMostlyEmpty ? Buffer.from(encoded) : encoded;
      this.#bytesHeld = isUncompressed && !isMostlyEmpty ? memory.length : encoded.length;
      this.#builder = undefined;
    } else if (sequence !== undefined && this.sequence === undefined) {
      this.#bytes = copyWithSequence(sealed, sequence);
      this.#bytesHeld = sealed.length;
      this.plan.memory = undefined;
    }
    this.sequence = sequence;
    return this.#bytes ?? Buffer.alloc(0);
  }
}

/**
 * Copies the batch with a new sequence, because the transport may still hold the original bytes.
 */
function copyWithSequence(batch: Buffer, sequence: BatchSequence): Buffer {
  const copy = Buffer.from(batch);
  writeInt64(copy, sequence.producerId, layout.producerId);
  copy.writeInt16BE(sequence.producerEpoch, layout.producerEpoch);
  copy.writeInt32BE(sequence.baseSequence, layout.baseSequence);
  return withCrc(copy);
}

/** The waiters of a batch, which must be split along with it. */
export interface Splittable<Waiters> {
  /** Removes and returns the waiters of the records from an index on. */
  splice(from: number): Waiters;
}

/**
 * Splits a batch that became too large because `max.message.bytes` was lowered. `batch` keeps the
 * first half of the records, and the second half is returned.
 *
 * Sequence numbers count records, so the halves cover the original range and later batches are
 * unaffected. Never split a batch that may have been written: the broker would not recognize the
 * halves as duplicates.
 */
export function splitBatch<Waiters extends Splittable<Waiters>>(
  batch: ProducerBatch<Waiters>,
): ProducerBatch<Waiters> {
  const { plan, sequence, recordCount } = batch;
  const count = Math.ceil(recordCount / 2);
  const cursor = openRecords(batch.seal(sequence, undefined));
  const first = copyRecords(plan, cursor, count);
  const second = copyRecords(plan, cursor, recordCount - count);
  const waiters = plan.waiters.splice(count);
  const rest = new ProducerBatch({ ...plan, waiters, memory: undefined }, second);
  rest.state = 'ready';
  rest.failure = batch.failure;
  rest.sequence = sequence === undefined ? undefined : sequenceAfter(sequence, count);
  rest.serial = batch.serial;
  batch.splits ??= { unresolved: 1 };
  batch.splits.unresolved++;
  rest.splits = batch.splits;
  batch.replaceRecords(first);
  return rest;
}

function openRecords(bytes: Buffer): RecordCursor {
  const header = readBatchHeader(bytes, 0);
  const cursor = header.kind === 'batch' ? openBatch(bytes, header) : header;
  invariant(cursor instanceof RecordCursor, 'a batch built by this producer is readable');
  return cursor;
}

function copyRecords(
  { maxBytes, expectedBytes }: BatchPlan<unknown>,
  cursor: RecordCursor,
  count: number,
): BatchBuilder {
  // Timestamp deltas can grow under a new base timestamp, but never double the size of a batch.
  const builder = new BatchBuilder({ maxBytes: 2 * maxBytes, expectedBytes });
  while (builder.recordCount < count && cursor.next()) {
    const headers = cursor.headers().map(({ key, value }) => [key, value] as const);
    const isTaken = builder.append(cursor.timestamp, cursor.key(), cursor.value(), headers);
    invariant(isTaken, 'the records of a split batch fit');
  }
  return builder;
}
