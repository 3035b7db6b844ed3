/**
 * The ordering and retry state machine for the batches of one partition.
 *
 * Invariants:
 * 1. Batches are sent in order, at most `maxProducerInFlight` counted from the oldest
 *    unacknowledged one (rule five-batches-in-flight).
 * 2. After a rejection nothing is sent until every in-flight batch has a response. Retries then
 *    start from the first, which preserves order.
 * 3. A batch that may have been written is retried only with the same sequence, so it is written
 *    once (rule remember-five-batches). If the broker has lost that sequence, the batch fails as `maybe-written`,
 *    while batches that were certainly not written continue in the next producer epoch (rule reject-sequence-gaps).
 * 4. A batch fails as `not-written` only if that is certain for every attempt.
 */
import {
  asMaybeWritten,
  asNotWritten,
  HighwaterError,
  isUnknownTopicOrPartition,
} from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import type { CompressionCodec } from '../../../proto/records/compression/codec.ts';
import { type BatchPlan, ProducerBatch, type Splittable, splitBatch } from './producer-batch.ts';
import { ProducerSequence, wrapsSequence } from './producer-sequence.ts';

/** A final failure, which the caller must report to the batch's waiters. */
export interface BatchFailure<Waiters> {
  readonly batch: ProducerBatch<Waiters>;
  readonly error: HighwaterError;
}

export class PartitionQueue<Waiters extends Splittable<Waiters>> {
  readonly sequence = new ProducerSequence();
  readonly #isIdempotent: boolean;
  /** Incomplete batches in order. Only the last can be open. */
  #batches: ProducerBatch<Waiters>[] = [];
  #inFlight = 0;
  /** Waiting for the remaining responses after a rejection (invariant 2). */
  #isSettling = false;
  /** The in-flight batches went to a former leader, so their rejection needs no backoff. */
  #hasNewLeader = false;
  #failures = 0;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(isIdempotent: boolean) {
    this.#isIdempotent = isIdempotent;
  }

  get needsProducerId(): boolean {
    return this.#isIdempotent && this.sequence.identity === undefined;
  }

  /** How many more batches can be sent while the broker can still deduplicate the oldest. */
  get #freeSlots(): number {
    const taken = this.#inFlight + (this.#batches[0]?.overtakenBy ?? 0);
    return (this.#isIdempotent ? limits.maxProducerInFlight : 1) - taken;
  }

  get isEmpty(): boolean {
    return this.#batches.length === 0;
  }

  get inFlightCount(): number {
    return this.#inFlight;
  }

  /** Consecutive rounds of rejections, for the backoff. */
  get failures(): number {
    return this.#failures;
  }

  /** The end of the current backoff. */
  get notBeforeMs(): number {
    return this.#notBeforeMs;
  }

  /** The incomplete batches, oldest first. */
  batches(): readonly ProducerBatch<Waiters>[] {
    return this.#batches;
  }

  /** Adds a new open batch at the end, closing the previous one. */
  begin(plan: BatchPlan<Waiters>, builder: BatchBuilder): ProducerBatch<Waiters> {
    const earlier = this.#batches.at(-1);
    if (earlier?.state === 'open') earlier.state = 'ready';
    const batch = new ProducerBatch(plan, builder);
    this.#batches.push(batch);
    return batch;
  }

  /**
   * Call before starting a sequenced batch. Bumps the epoch if brokers may have expired the
   * producer.
   */
  recordUse(wallMs: number): void {
    const isQuiet = this.sequence.touch(wallMs);
    if (isQuiet && this.#batches.every((batch) => batch.sequence === undefined))
      this.sequence.nextEpoch();
  }

  /** Removes a batch that was just begun and will not be used. */
  drop(batch: ProducerBatch<Waiters>): void {
    this.#remove(batch);
  }

  /** The next batch that may be sent, or undefined. The caller passes it to `send` at once. */
  next(nowMs: number): ProducerBatch<Waiters> | undefined {
    if (this.#isSettling) return undefined;
    if (nowMs < this.#notBeforeMs || this.#freeSlots <= 0) return undefined;
    const batch = this.#batches[this.#inFlight];
    if (batch === undefined || batch.recordCount === 0) return undefined;
    // An acks=none batch has no sequence, so it could overtake an in-flight batch that needs a
    // retry.
    if (batch.plan.acks === 'none') return this.#inFlight === 0 ? batch : undefined;
    const isHeldBack = this.#inFlight > 0 && wrapsSequence(this.#batches[this.#inFlight - 1]);
    return this.needsProducerId || isHeldBack ? undefined : batch;
  }

  /** The size of the batches that could be sent now. Stops counting at `enough`. */
  bytesReady(nowMs: number, enough: number): number {
    if (this.next(nowMs) === undefined) return 0;
    let bytes = 0;
    const end = Math.min(this.#batches.length, this.#inFlight + this.#freeSlots);
    for (let index = this.#inFlight; index < end && bytes < enough; index++)
      bytes += (this.#batches[index] as ProducerBatch<Waiters>).byteLength;
    return bytes;
  }

  /**
   * Marks the batch as in flight and returns its bytes. An acks=none batch completes here and gets
   * no sequence: it is never retried, so losing it would leave a gap that blocks later batches.
   */
  send(batch: ProducerBatch<Waiters>, codec?: CompressionCodec): Buffer {
    const isSequenced = this.#isIdempotent && batch.plan.acks !== 'none';
    const sequence = isSequenced
      ? (batch.sequence ?? this.sequence.take(batch.recordCount))
      : undefined;
    const bytes = batch.seal(sequence, codec);
    batch.attempts++;
    if (batch.plan.acks === 'none') {
      this.#remove(batch);
      return bytes;
    }
    batch.state = 'in-flight';
    this.#inFlight++;
    return bytes;
  }

  /** Completes an acknowledged batch. Returns other batches that have now failed permanently. */
  acknowledge(batch: ProducerBatch<Waiters>, nowMs: number): readonly BatchFailure<Waiters>[] {
    this.#inFlight--;
    this.#failures = 0;
    for (const earlier of this.#batches) {
      if (earlier === batch) break;
      earlier.overtakenBy++;
    }
    this.#remove(batch);
    return this.#settle(nowMs, 0);
  }

  /** Records a failed attempt. Returns the batches that have now failed permanently. */
  reject(
    batch: ProducerBatch<Waiters>,
    failure: HighwaterError,
    nowMs: number,
    backoffMs: number,
  ): readonly BatchFailure<Waiters>[] {
    this.#inFlight--;
    batch.state = 'rejected';
    batch.failure = failure;
    if (failure.mayHaveBeenApplied) batch.mayBeWritten = true;
    if (!this.#isSettling) this.#failures++;
    this.#isSettling = true;
    return this.#settle(nowMs, backoffMs);
  }

  /** Cancels the backoff, which applied to the previous leader. */
  leaderChanged(): void {
    this.#notBeforeMs = Number.NEGATIVE_INFINITY;
    this.#failures = 0;
    this.#hasNewLeader = this.#inFlight > 0;
  }

  /**
   * Fails batches that are past their deadline. An in-flight batch stays queued until its response.
   * A retry in flight gets `graceMs` extra, so that a batch that is rejected every time is not
   * reported as `maybe-written` merely because of timing.
   */
  expire(nowMs: number, graceMs: number): readonly BatchFailure<Waiters>[] {
    const failed: BatchFailure<Waiters>[] = [];
    let isFirst = true;
    for (const batch of [...this.#batches]) {
      if (batch.state === 'done') continue;
      // Keep scanning: a later batch may have an earlier deadline if its records waited for memory.
      if (batch.plan.deadlineMs + (batch.isRetryInFlight ? graceMs : 0) > nowMs) {
        isFirst = false;
        continue;
      }
      // Removing this batch would force an epoch bump while earlier batches still need their
      // sequence.
      if (!isFirst && batch.state === 'ready' && batch.sequence !== undefined) continue;
      if (!batch.isReported) failed.push({ batch, error: deadlineError(batch) });
      if (batch.state === 'in-flight' || batch.state === 'rejected') {
        batch.isReported = true;
        continue;
      }
      const { sequence } = batch;
      this.#remove(batch);
      if (sequence !== undefined && !batch.mayBeWritten) this.#bumpEpoch(failed);
    }
    return failed;
  }

  /** Fails every batch, for example because the producer is closing. */
  failAll(error: HighwaterError): readonly BatchFailure<Waiters>[] {
    const failed = this.#batches
      .filter((batch) => !batch.isReported)
      .map((batch) => ({ batch, error: withOutcome(error, isUncertain(batch)) }));
    for (const batch of this.#batches) batch.state = 'done';
    this.#batches = [];
    this.#inFlight = 0;
    this.#isSettling = false;
    return failed;
  }

  /** Once nothing is in flight, retries or fails each rejected batch (invariants 2 to 4). */
  #settle(nowMs: number, backoffMs: number): readonly BatchFailure<Waiters>[] {
    if (this.#inFlight > 0) return [];
    const notBeforeMs = this.#hasNewLeader ? nowMs : nowMs + backoffMs;
    this.#hasNewLeader = false;
    if (!this.#isSettling) return [];
    this.#isSettling = false;
    const failed: BatchFailure<Waiters>[] = [];
    let isFirst = true;
    let rootCause: HighwaterError | undefined;
    for (const batch of [...this.#batches]) {
      if (batch.state !== 'rejected') continue;
      const { failure } = batch;
      const verdict =
        failure === undefined || batch.isReported ? 'fail' : decideRetry(failure, batch, isFirst);
      batch.state = 'ready';
      if (verdict === 'split') {
        this.#batches.splice(this.#batches.indexOf(batch) + 1, 0, splitBatch(batch));
        isFirst = false;
        continue;
      }
      if (verdict === 'retry') {
        // Only a retry backs off. A final failure does not delay the next batch.
        this.#notBeforeMs = notBeforeMs;
        isFirst = false;
        // If this batch times out, report the root cause rather than the resulting sequence error.
        if (failure !== undefined && isOutOfSequence(failure)) batch.failure = rootCause ?? failure;
        else rootCause ??= failure;
        continue;
      }
      if (verdict === 'sequence-lost' && !batch.mayBeWritten) {
        this.#bumpEpoch(failed);
        isFirst = false;
        continue;
      }
      this.#remove(batch);
      const isLost = verdict === 'sequence-lost';
      if (!batch.isReported && failure !== undefined) {
        const error = isLost ? sequenceLostError(batch) : withOutcome(failure, batch.mayBeWritten);
        failed.push({ batch, error });
      }
      const isGap = isLost || !batch.mayBeWritten;
      if (batch.sequence !== undefined && isGap) this.#bumpEpoch(failed);
    }
    return failed;
  }

  /** Abandons the current sequence, and fails the batches that cannot safely get a new one. */
  #bumpEpoch(failed: BatchFailure<Waiters>[]): void {
    this.sequence.nextEpoch();
    for (const batch of [...this.#batches]) {
      if (batch.sequence === undefined) continue;
      batch.sequence = undefined;
      // This batch has expired, but stays queued until its response is counted.
      if (batch.state === 'in-flight') continue;
      if (batch.state === 'rejected') batch.state = 'ready';
      // A batch that was already reported as expired must not be sent again.
      const isExpired = batch.isReported && batch.state === 'ready';
      // Resending a possibly written batch under a new sequence could duplicate it (rule reject-sequence-gaps).
      if (!batch.mayBeWritten && !isExpired) continue;
      this.#remove(batch);
      if (!batch.isReported) failed.push({ batch, error: sequenceLostError(batch) });
    }
  }

  #remove(batch: ProducerBatch<Waiters>): void {
    batch.state = 'done';
    if (this.#batches[0] === batch) this.#batches.shift();
    else this.#batches = this.#batches.filter((other) => other !== batch);
  }
}

/** `sequence-lost`: the log lacks the preceding batches, so this sequence cannot continue. */
type RetryVerdict = 'retry' | 'split' | 'fail' | 'sequence-lost';

/** `isFirst` is true if no earlier batch is waiting to be retried. */
function decideRetry(
  failure: HighwaterError,
  batch: Pick<ProducerBatch<unknown>, 'sequence' | 'canSplit'>,
  isFirst: boolean,
): RetryVerdict {
  const { code } = failure;
  if (code === 'PRODUCER_FENCED') return 'sequence-lost';
  if (isOutOfSequence(failure)) {
    // After an earlier batch was rejected, a sequence error is only a consequence of that.
    return isFirst ? 'sequence-lost' : 'retry';
  }
  // The partition is in the client's metadata, so this broker has not caught up yet. If it was
  // deleted, the next metadata update fails the whole queue.
  if (isUnknownTopicOrPartition(failure)) return 'retry';
  if (code === 'RECORD_TOO_LARGE' && batch.canSplit) return 'split';
  if (!failure.retriable) return 'fail';
  // Without a sequence, retrying a batch that may have been written could duplicate it.
  return batch.sequence !== undefined || !failure.mayHaveBeenApplied ? 'retry' : 'fail';
}

function isOutOfSequence({ code }: HighwaterError): boolean {
  return code === 'OUT_OF_ORDER_SEQUENCE' || code === 'UNKNOWN_PRODUCER';
}

function isUncertain(batch: ProducerBatch<unknown>): boolean {
  return batch.mayBeWritten || batch.state === 'in-flight';
}

function withOutcome(error: HighwaterError, mayBeWritten: boolean): HighwaterError {
  return mayBeWritten ? asMaybeWritten(error) : asNotWritten(error);
}

function deadlineError(batch: ProducerBatch<unknown>): HighwaterError {
  const last = batch.failure ?? batch.blockedBy;
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    `delivery timed out after ${batch.attempts} attempts${last === undefined ? '' : `; last error: ${last.message}`}`,
    {
      outcome: isUncertain(batch) ? 'maybe-written' : 'not-written',
      details: { attempts: batch.attempts, ...(last === undefined ? {} : { lastCode: last.code }) },
      ...(last === undefined ? {} : { cause: last }),
    },
  );
}

/** Replaces the broker's message about sequence numbers with what it means for the records. */
function sequenceLostError({ failure }: ProducerBatch<unknown>): HighwaterError {
  return new HighwaterError(
    failure?.code ?? 'LEADERSHIP_LOST',
    'the batch may have been written, but the leader lost the producer state needed to deduplicate it; not retrying, because that could write it twice',
    { outcome: 'maybe-written', ...(failure && { details: failure.details, cause: failure }) },
  );
}
