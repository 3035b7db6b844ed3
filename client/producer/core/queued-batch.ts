/**
 * One batch on its way from the first record to its outcome.
 *
 * `open` takes records; `ready` waits for its turn; `in-flight` was sent and is not answered;
 * `answered` was refused and waits until its neighbours are answered too, so that order is kept;
 * `over` has its outcome.
 * Invariants: (1) the bytes are made once and are the same in each attempt; only a batch that was
 * certainly never written is given another sequence, in a copy, or is halved; (2) `mayBeWritten` never goes back.
 */
import type { Acks } from '../../../proto/model/acks.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import type { CompressionCodec } from '../../../proto/records/compression/codec.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';
import type { BufferAllocator } from '../../../proto/records/record-writer.ts';

/** What makes a batch of one producer recognisable: a retry carries the same. */
export interface BatchSequence {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
}

/** What is decided when a batch is begun. */
export interface BatchPlan<Waiters> {
  readonly acks: Acks;
  /** Who waits for the outcome; the queue only carries it. */
  readonly waiters: Waiters;
  readonly bytesMax: number;
  readonly bytesExpected: number;
  /** Lent as long as the batch, or an attempt under way, is in it; undefined if there was none to lend. */
  memory: Buffer | undefined;
  /** Gives more memory to a batch that outgrows it. */
  readonly source?: BufferAllocator;
  readonly deadlineMs: number;
  /** Takes the records that it is begun with and no others: an atomic or a conditional batch. */
  readonly isExclusive: boolean;
  readonly expectedOffset: Offset | undefined;
}

export type BatchState = 'open' | 'ready' | 'in-flight' | 'answered' | 'over';

/** A batch that fills less of its memory is copied: until it is acknowledged it would hold all of it. */
const loosePart = 1 / 4;

const unsequenced: BatchSequence = { producerId: -1, producerEpoch: -1, baseSequence: -1 };

export class QueuedBatch<Waiters> {
  readonly plan: BatchPlan<Waiters>;
  state: BatchState = 'open';
  #builder: BatchBuilder | undefined;
  /** Memory that is counted for it against the producer's bound. */
  bytesCounted = 0;
  #bytes: Buffer | undefined;
  /** Attempts so far; an answer to an earlier one is ignored. */
  attempts = 0;
  /** Later batches that were acknowledged before it: its message waits for the slowest of its partitions. */
  overtakenBy = 0;
  /** Some attempt may have been applied. */
  mayBeWritten = false;
  /** What the last attempt was answered with. */
  failure: HighwaterError | undefined;
  /** Its waiters were told already (the deadline passed); it stays until its neighbours may go on. */
  isTold = false;
  sequence: BatchSequence | undefined;
  /** Its place among all of the producer that have no outcome. */
  number = 0;
  /** What it was halved into, itself included: all have one number. */
  parts: { unresolved: number } | undefined;
  #recordCount = 0;
  #bytesHeld = 0;

  constructor(plan: BatchPlan<Waiters>, builder: BatchBuilder) {
    this.plan = plan;
    this.#builder = builder;
  }

  /** Each of its records may fit where the whole is too large, and none was written. */
  get mayBeHalved(): boolean {
    return !this.mayBeWritten && !this.plan.isExclusive && this.recordCount > 1;
  }

  /** It was refused or held up, and whether it is written depends on nothing but the answer that is under way. */
  get awaitsDecidingAnswer(): boolean {
    return this.state === 'in-flight' && this.failure !== undefined && !this.mayBeWritten;
  }

  get recordCount(): number {
    return this.#builder?.recordCount ?? this.#recordCount;
  }

  /** Size of the batch as it is, or will be at most. */
  get byteLength(): number {
    return this.#bytes?.length ?? this.#builder?.byteLength ?? 0;
  }

  /** Memory that it holds. */
  get bytesHeld(): number {
    return this.#builder?.bytesHeld ?? this.#bytesHeld;
  }

  /** Its bytes were made elsewhere than in the memory that it was lent. */
  get hasLeftMemory(): boolean {
    return this.#bytes !== undefined && this.#bytes.buffer !== this.plan.memory?.buffer;
  }

  /** Why it is not written yet, if an attempt was refused. */
  get lastError(): HighwaterError | undefined {
    return this.state === 'over' ? undefined : this.failure;
  }

  /** Goes on with the records of another builder. The transport may still hold the bytes of an earlier attempt. */
  remake(builder: BatchBuilder): void {
    this.#builder = builder;
    this.#bytes = undefined;
    this.plan.memory = undefined;
  }

  /** The bytes of an attempt under a sequence; undefined for a producer that is not idempotent. */
  seal(sequence: BatchSequence | undefined, codec: CompressionCodec | undefined): Buffer {
    const before = this.#bytes;
    if (before === undefined) {
      const builder = this.#builder;
      invariant(builder !== undefined, 'a batch without bytes has a builder');
      this.#recordCount = builder.recordCount;
      const { producerId, producerEpoch, baseSequence } = sequence ?? unsequenced;
      const made = builder.seal({ producerId, producerEpoch, baseSequence, codec });
      const { memory } = builder;
      this.plan.memory = memory;
      // What was compressed is in memory of its own; what was not still holds what it was begun with.
      const isPlain = made.length === builder.byteLength;
      const isLoose = isPlain && made.length < memory.length * loosePart;
      this.#bytes = isLoose ? Buffer.from(made) : made;
      this.#bytesHeld = isPlain && !isLoose ? memory.length : made.length;
      this.#builder = undefined;
    } else if (sequence !== undefined && this.sequence === undefined) {
      this.#bytes = underSequence(before, sequence);
      this.#bytesHeld = before.length;
      this.plan.memory = undefined;
    }
    this.sequence = sequence;
    return this.#bytes ?? Buffer.alloc(0);
  }
}

/** A copy under another sequence: the transport may still hold the bytes of an earlier attempt. */
function underSequence(batch: Buffer, sequence: BatchSequence): Buffer {
  const copy = Buffer.from(batch);
  writeInt64(copy, sequence.producerId, layout.producerId);
  copy.writeInt16BE(sequence.producerEpoch, layout.producerEpoch);
  copy.writeInt32BE(sequence.baseSequence, layout.baseSequence);
  copy.writeUInt32BE(crc32c(copy.subarray(layout.attributes)), layout.crc);
  return copy;
}
