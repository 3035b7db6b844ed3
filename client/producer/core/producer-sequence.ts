/**
 * The idempotent producer's sequence numbers for one partition. They count records and start at 0
 * in each producer epoch (rule remember-five-batches). A broken sequence is abandoned by bumping the epoch. The
 * broker then rejects delayed batches from the old epoch, so they cannot land after newer ones.
 */
import type { BatchSequence, ProducerBatch } from './producer-batch.ts';

/** Assigned by the controller. */
export interface ProducerIdentity {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** Set if the identity is that of a transaction. Only its coordinator can bump the epoch. */
  readonly transactionalId?: string;
}

const sequenceModulus = 2 ** 31;
/** The epoch is a signed 16-bit field. */
const maxEpoch = 2 ** 15 - 1;
/**
 * Half of the brokers' producer expiry (rule producer-state-follows-log), to allow for clock skew and
 * future timestamps.
 */
const maxIdleMs = 12 * 3_600_000;

/** The sequence of the batch that follows `recordCount` records. */
export function sequenceAfter(sequence: BatchSequence, recordCount: number): BatchSequence {
  const baseSequence = (sequence.baseSequence + recordCount) % sequenceModulus;
  return { ...sequence, baseSequence };
}

/**
 * True if the next batch wraps around to sequence 0. A leader that has forgotten the producer would
 * accept that one as a first batch while rejecting this one, so it must wait for this response.
 */
export function wrapsSequence(batch: ProducerBatch<unknown> | undefined): boolean {
  if (batch?.sequence === undefined) return false;
  return batch.sequence.baseSequence + batch.recordCount === sequenceModulus;
}

export class ProducerSequence {
  #identity: ProducerIdentity | undefined;
  #next = 0;
  #usedMs: number | undefined;

  /** Undefined until an ID is assigned, and again when the epochs of that ID are exhausted. */
  get identity(): ProducerIdentity | undefined {
    return this.#identity;
  }

  /** Starts at sequence 0 under a new producer ID. */
  begin(identity: ProducerIdentity): void {
    this.#identity = identity;
    this.#next = 0;
  }

  /** Gives up the identity of a transaction that has ended. */
  end(): void {
    this.#identity = undefined;
  }

  /** Allocates the sequence numbers of the next batch. */
  take(recordCount: number): BatchSequence | undefined {
    if (this.#identity === undefined) return undefined;
    const sequence = { ...this.#identity, baseSequence: this.#next };
    this.#next = sequenceAfter(sequence, recordCount).baseSequence;
    return sequence;
  }

  /**
   * Records a use. Returns true if brokers may have expired the producer since the last one. They
   * would reject the old sequence, and if that response were lost the batch would fail as
   * `maybe-written`.
   */
  touch(wallMs: number): boolean {
    const previous = this.#usedMs ?? wallMs;
    this.#usedMs = wallMs;
    return wallMs - previous > maxIdleMs;
  }

  /** Bumps the epoch, or clears the identity if this producer cannot. */
  nextEpoch(): void {
    const previous = this.#identity;
    this.#next = 0;
    if (previous === undefined) return;
    this.#identity =
      previous.producerEpoch >= maxEpoch || previous.transactionalId !== undefined
        ? undefined
        : { producerId: previous.producerId, producerEpoch: previous.producerEpoch + 1 };
  }
}
