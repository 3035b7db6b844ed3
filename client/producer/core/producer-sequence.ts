/**
 * The sequence of one producer on one partition. Sequences count records and begin at 0 in each epoch
 * (rule B6.2). A lost sequence is left behind by a greater epoch: the broker then refuses whatever of
 * the old one is still under way, so that it cannot appear behind what is sent later.
 */
import type { BatchSequence, QueuedBatch } from './queued-batch.ts';

/** Given out by the cluster. */
export interface ProducerIdentity {
  readonly producerId: number;
  readonly producerEpoch: number;
}

const sequenceModulus = 2 ** 31;
/** It travels as 16 bits. */
const epochMax = 2 ** 15 - 1;
/** Half the time for which a log knows a producer (rule B6.4): clocks differ, and records may be dated ahead. */
const quietMsMax = 12 * 3_600_000;

/** The sequence of what follows so many records. */
export function sequenceBehind(sequence: BatchSequence, recordCount: number): BatchSequence {
  const baseSequence = (sequence.baseSequence + recordCount) % sequenceModulus;
  return { ...sequence, baseSequence };
}

/**
 * What follows has sequence 0 again. A leader that has forgotten the producer would take that for its first
 * batch, and refuse this one: so nothing follows it before it is answered.
 */
export function usesUpSequences(batch: QueuedBatch<unknown> | undefined): boolean {
  if (batch?.sequence === undefined) return false;
  return batch.sequence.baseSequence + batch.recordCount === sequenceModulus;
}

export class ProducerSequence {
  #identity: ProducerIdentity | undefined;
  #next = 0;
  #usedMs: number | undefined;

  /** Undefined while an id is wanted: at first, and when the epochs of the last one are used up. */
  get identity(): ProducerIdentity | undefined {
    return this.#identity;
  }

  /** Takes an id that no other producer has; sequences begin at 0. */
  begin(identity: ProducerIdentity): void {
    this.#identity = identity;
    this.#next = 0;
  }

  /** The sequence of the next batch. Asked only while there is an identity. */
  take(recordCount: number): BatchSequence | undefined {
    if (this.#identity === undefined) return undefined;
    const sequence = { ...this.#identity, baseSequence: this.#next };
    this.#next = sequenceBehind(sequence, recordCount).baseSequence;
    return sequence;
  }

  /**
   * Notes a use. True if the log may have forgotten the producer since the last one: it would refuse what goes on
   * with this sequence, and where that answer is lost the batch could only fail, as maybe written.
   */
  endsQuiet(wallMs: number): boolean {
    const before = this.#usedMs ?? wallMs;
    this.#usedMs = wallMs;
    return wallMs - before > quietMsMax;
  }

  /** Goes on under the next epoch, or waits for another id. */
  nextEpoch(): void {
    const before = this.#identity;
    this.#next = 0;
    if (before === undefined) return;
    this.#identity =
      before.producerEpoch >= epochMax
        ? undefined
        : { producerId: before.producerId, producerEpoch: before.producerEpoch + 1 };
  }
}
