/**
 * Keeps a Kafka producer's batches in order when one of them is refused (rule reject-sequence-gaps). The log cannot
 * do this alone, because it knows nothing of refused batches.
 *
 * **A gap behind a refused batch is not an error.** The cause of a refusal can pass before the next
 * batch in flight arrives. librdkafka answers a sequence error by renumbering all unacknowledged
 * batches, which duplicates those that were written. Such a batch is therefore told to retry.
 *
 * **An unknown producer resumes with its oldest batch.** Kafka's producers continue their sequence
 * after a partition has forgotten them, or their topic was recreated. Only the lowest sequence seen
 * here may do so. If a lower one may have gone to another broker, the batch is first told to retry,
 * because clients retry oldest first.
 */

import { errorTable, isUnknownTopicOrPartition } from '../../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../../proto/model/failure.ts';
import type { PartitionRef, TopicId } from '../../../../proto/model/ids.ts';
import type { BatchHeader } from '../../../../proto/records/batch-header.ts';
import { sequenceAfter } from '../../../storage/core/producer-state.ts';

/** A batch of an idempotent producer. The topic is as the client named it, and may not exist. */
export interface SequencedBatch extends PartitionRef {
  readonly header: BatchHeader;
}

interface Arrival {
  /** Tells a recreated topic from its predecessor. */
  readonly topicId: TopicId;
  /** Whether the producer may still have an earlier batch in flight to another broker. */
  readonly mayOvertake: boolean;
  readonly nowMs: number;
}

/** What is known of one epoch of a producer in one partition. */
interface Attempts {
  /** The sequence that follows the last batch that was told to retry. */
  afterRefused?: number | undefined;
  /** The lowest sequence that arrived while the log did not know the producer. */
  lowest?: { readonly topicId: TopicId; readonly sequence: number; readonly untilMs: number };
}

/** Longer than clients retry a batch by default, and far shorter than a producer takes to expire. */
const memoryMs = 600_000;
const maxEntries = 50_000;

const retryInOrder = createFailure('ACK_TIMEOUT', {
  message: "an earlier batch may be missing; resend the producer's batches in order",
  outcome: 'not-written',
});

export class RetryOrder {
  /** Two generations. When the recent one is full, it replaces the older. */
  #recent = new Map<string, Attempts>();
  #older = new Map<string, Attempts>();

  /**
   * Returns whether the log may accept this batch of an unknown producer at any sequence. Call it
   * before anything can reject the batch. Calling it again after a wait is harmless.
   */
  mayResume(batch: SequencedBatch, { topicId, mayOvertake, nowMs }: Arrival): boolean {
    const sequence = batch.header.baseSequence;
    const attempts = this.#attemptsOf(batch);
    const { lowest } = attempts;
    const seen = lowest?.topicId === topicId && lowest.untilMs > nowMs ? lowest.sequence : Infinity;
    if (seen < sequence) return false;
    attempts.lowest = { topicId, sequence, untilMs: nowMs + memoryMs };
    if (mayOvertake && seen !== sequence) attempts.afterRefused = sequence;
    if (sequence > 0 && attempts.afterRefused === sequence) return false;
    attempts.afterRefused = undefined;
    return sequence > 0;
  }

  /** Notes that a batch failed, and returns the failure to report. */
  onFailure(batch: SequencedBatch, failure: Failure): Failure {
    const isGap = failure.code === 'OUT_OF_ORDER_SEQUENCE' || failure.code === 'UNKNOWN_PRODUCER';
    if (!isGap && !leavesGapUntilRetried(failure)) return failure;
    const { baseSequence, lastOffsetDelta } = batch.header;
    const attempts = this.#attemptsOf(batch);
    if (isGap && attempts.afterRefused !== baseSequence) return failure;
    attempts.afterRefused = sequenceAfter(baseSequence, lastOffsetDelta + 1);
    return isGap ? retryInOrder : failure;
  }

  #attemptsOf({ topic, topicId, partition, header }: SequencedBatch): Attempts {
    const key = `${topic}/${topicId}/${partition}/${header.producerId}/${header.producerEpoch}`;
    const attempts = this.#recent.get(key) ?? this.#older.get(key) ?? {};
    if (this.#recent.size >= maxEntries / 2) {
      this.#older = this.#recent;
      this.#recent = new Map();
    }
    this.#recent.set(key, attempts);
    return attempts;
  }
}

/** Whether the batch is not in the log, and Kafka's clients will send it again. */
function leavesGapUntilRetried(failure: Failure): boolean {
  if (failure.maybeWritten) return false;
  return errorTable[failure.code].retriable || isUnknownTopicOrPartition(failure);
}
