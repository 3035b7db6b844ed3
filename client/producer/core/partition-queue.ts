/**
 * The batches of one partition, from first to last, and what becomes of each.
 *
 * Invariants: (1) batches are sent in the order of their records, at most `inFlightMax` from the oldest
 * unanswered on (rule B6.5); (2) once one was refused nothing is sent until all in flight are answered,
 * then they are sent again from the first: order survives every retry; (3) a batch that may have been
 * written is only ever sent again under the same sequence, so it is written once (rule B6.2); where
 * the sequence was lost it fails as maybe written, while those that were certainly not written go on
 * under the next epoch (rule B6.3); (4) a batch fails as not written only if each attempt was.
 */
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import type { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import type { CompressionCodec } from '../../../proto/records/compression/codec.ts';
import { deadlineError, isUncertain, sequenceLostError, withOutcome } from './batch-errors.ts';
import { type Divisible, halve } from './halving.ts';
import { ProducerSequence, usesUpSequences } from './producer-sequence.ts';
import { type BatchPlan, QueuedBatch } from './queued-batch.ts';
import { decideRetry, isOutOfSequence } from './retry.ts';
import { everyProducerRule, type ProducerRules } from './rules.ts';

/** What is to be told to those who wait for a batch. */
export interface BatchFailed<Waiters> {
  readonly batch: QueuedBatch<Waiters>;
  readonly error: HighwaterError;
}

export class PartitionQueue<Waiters extends Divisible<Waiters>> {
  readonly sequence = new ProducerSequence();
  readonly #isIdempotent: boolean;
  readonly #rules: ProducerRules;
  /** Not resolved, in order: what was sent before, then what was not, the last of it perhaps open. */
  #batches: QueuedBatch<Waiters>[] = [];
  #inFlight = 0;
  /** A batch was refused: see invariant 2. */
  #isSettling = false;
  /** What is in flight went to a former leader, whose refusal is no reason to keep the present one waiting. */
  #hasNewLeader = false;
  #failures = 0;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(isIdempotent: boolean, rules: ProducerRules = everyProducerRule) {
    this.#isIdempotent = isIdempotent;
    this.#rules = rules;
  }

  /** Nothing can be sent: the cluster has given no producer id yet. */
  get waitsForIdentity(): boolean {
    return this.#isIdempotent && this.sequence.identity === undefined;
  }

  /** So many more may be sent, and the broker still remembers the oldest when that is sent again. */
  get #room(): number {
    if (!this.#rules.limitsInFlight) return Number.POSITIVE_INFINITY;
    const taken = this.#inFlight + (this.#batches[0]?.overtakenBy ?? 0);
    return (this.#isIdempotent ? limits.maxProducerInFlight : 1) - taken;
  }

  get isEmpty(): boolean {
    return this.#batches.length === 0;
  }

  get inFlightCount(): number {
    return this.#inFlight;
  }

  /** Refusals in a row, for the pause before the next attempt. */
  get failures(): number {
    return this.#failures;
  }

  /** When the next attempt is allowed, after a refusal. */
  get notBeforeMs(): number {
    return this.#notBeforeMs;
  }

  /** Every batch that is not resolved, oldest first. */
  batches(): readonly QueuedBatch<Waiters>[] {
    return this.#batches;
  }

  /** Begins a batch behind all others. The builder takes records for as long as the batch is `open`. */
  begin(plan: BatchPlan<Waiters>, builder: BatchBuilder): QueuedBatch<Waiters> {
    const before = this.#batches.at(-1);
    if (before?.state === 'open') before.state = 'ready';
    const batch = new QueuedBatch(plan, builder);
    this.#batches.push(batch);
    return batch;
  }

  /** A batch that will carry a sequence is begun, at this time of the wall clock. */
  noteUse(wallMs: number): void {
    const isQuiet = this.sequence.endsQuiet(wallMs);
    if (isQuiet && this.#batches.every((batch) => batch.sequence === undefined))
      this.sequence.nextEpoch();
  }

  /** A batch that was begun in vain, just now. */
  drop(batch: QueuedBatch<Waiters>): void {
    this.#remove(batch);
  }

  /** The next batch that may be sent, or undefined. The caller passes it to `send` at once. */
  next(nowMs: number): QueuedBatch<Waiters> | undefined {
    if (this.#rules.settlesFirst && this.#isSettling) return undefined;
    if (nowMs < this.#notBeforeMs || this.#room <= 0) return undefined;
    const batch = this.#batches[this.#inFlight];
    if (batch === undefined || batch.recordCount === 0) return undefined;
    // No sequence holds it back at the broker: it would overtake one in flight that has to be sent again.
    if (batch.plan.acks === 'none') return this.#inFlight === 0 ? batch : undefined;
    const isHeldBack = this.#inFlight > 0 && usesUpSequences(this.#batches[this.#inFlight - 1]);
    return this.waitsForIdentity || isHeldBack ? undefined : batch;
  }

  /** Bytes of all that `next` would give, one batch after the other; counted up to `enough`. */
  bytesReady(nowMs: number, enough: number): number {
    if (this.next(nowMs) === undefined) return 0;
    let bytes = 0;
    const end = Math.min(this.#batches.length, this.#inFlight + this.#room);
    for (let index = this.#inFlight; index < end && bytes < enough; index++)
      bytes += (this.#batches[index] as QueuedBatch<Waiters>).byteLength;
    return bytes;
  }

  /**
   * The bytes of an attempt that is made right after. A batch at level `none` is over with it and
   * carries no sequence: it is never sent twice, and a gap would stop what comes behind it.
   */
  send(batch: QueuedBatch<Waiters>, codec?: CompressionCodec): Buffer {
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

  /** A receipt came: the batch is over. */
  written(batch: QueuedBatch<Waiters>, nowMs: number): readonly BatchFailed<Waiters>[] {
    this.#inFlight--;
    this.#failures = 0;
    for (const before of this.#batches) {
      if (before === batch) break;
      before.overtakenBy++;
    }
    this.#remove(batch);
    return this.#settle(nowMs, 0);
  }

  /** An attempt failed. `pauseMs` is how long to wait before the next one. */
  refused(
    batch: QueuedBatch<Waiters>,
    failure: HighwaterError,
    nowMs: number,
    pauseMs: number,
  ): readonly BatchFailed<Waiters>[] {
    this.#inFlight--;
    batch.state = 'answered';
    batch.failure = failure;
    if (failure.mayHaveBeenApplied) batch.mayBeWritten = true;
    if (!this.#isSettling) this.#failures++;
    this.#isSettling = true;
    return this.#settle(nowMs, pauseMs);
  }

  /** There is another leader: what waited for the old one to recover waits no more. */
  leaderChanged(): void {
    this.#notBeforeMs = Number.NEGATIVE_INFINITY;
    this.#failures = 0;
    this.#hasNewLeader = this.#inFlight > 0;
  }

  /**
   * Fails what is past its deadline. What is in flight keeps its place until it is answered. A retry has `graceMs` more
   * for its answer: else a batch that is refused each time would be told as maybe written by chance.
   */
  expire(nowMs: number, graceMs: number): readonly BatchFailed<Waiters>[] {
    const failed: BatchFailed<Waiters>[] = [];
    let isFirst = true;
    for (const batch of [...this.#batches]) {
      if (batch.state === 'over') continue;
      // What has waited for room may have less time left than what it waited behind.
      if (batch.plan.deadlineMs + (batch.awaitsDecidingAnswer ? graceMs : 0) > nowMs) {
        isFirst = false;
        continue;
      }
      // Without it, those before it could not go on under their sequence.
      if (!isFirst && batch.state === 'ready' && batch.sequence !== undefined) continue;
      if (!batch.isTold) failed.push({ batch, error: deadlineError(batch) });
      if (batch.state === 'in-flight' || batch.state === 'answered') {
        batch.isTold = true;
        continue;
      }
      const { sequence } = batch;
      this.#remove(batch);
      if (sequence !== undefined && !batch.mayBeWritten) this.#leaveSequence(failed);
    }
    return failed;
  }

  /** Fails everything: the producer closes, or is given no id. */
  failAll(error: HighwaterError): readonly BatchFailed<Waiters>[] {
    const failed = this.#batches
      .filter((batch) => !batch.isTold)
      .map((batch) => ({ batch, error: withOutcome(error, isUncertain(batch)) }));
    for (const batch of this.#batches) batch.state = 'over';
    this.#batches = [];
    this.#inFlight = 0;
    this.#isSettling = false;
    return failed;
  }

  /** Once everything in flight is answered: who is sent again, who fails (invariants 2 to 4). */
  #settle(nowMs: number, pauseMs: number): readonly BatchFailed<Waiters>[] {
    if (this.#inFlight > 0) return [];
    const notBeforeMs = this.#hasNewLeader ? nowMs : nowMs + pauseMs;
    this.#hasNewLeader = false;
    if (!this.#isSettling) return [];
    this.#isSettling = false;
    const failed: BatchFailed<Waiters>[] = [];
    let isFirst = true;
    let reason: HighwaterError | undefined;
    for (const batch of [...this.#batches]) {
      if (batch.state !== 'answered') continue;
      const { failure } = batch;
      const verdict =
        failure === undefined || batch.isTold ? 'fail' : decideRetry(failure, batch, isFirst);
      batch.state = 'ready';
      if (verdict === 'halve') {
        this.#batches.splice(this.#batches.indexOf(batch) + 1, 0, halve(batch));
        isFirst = false;
        continue;
      }
      if (verdict === 'again') {
        // What failed for good says nothing against the next batch: only a retry waits.
        this.#notBeforeMs = notBeforeMs;
        isFirst = false;
        // Should its time run out, it is to tell what held up the one before it.
        if (failure !== undefined && isOutOfSequence(failure)) batch.failure = reason ?? failure;
        else reason ??= failure;
        continue;
      }
      if (verdict === 'sequence-lost' && !batch.mayBeWritten) {
        this.#leaveSequence(failed);
        isFirst = false;
        continue;
      }
      this.#remove(batch);
      const isLost = verdict === 'sequence-lost';
      if (!batch.isTold && failure !== undefined) {
        const error = isLost ? sequenceLostError(batch) : withOutcome(failure, batch.mayBeWritten);
        failed.push({ batch, error });
      }
      const isGap = isLost || !batch.mayBeWritten;
      if (batch.sequence !== undefined && isGap) this.#leaveSequence(failed);
    }
    return failed;
  }

  /** The next batches cannot follow under this sequence. */
  #leaveSequence(failed: BatchFailed<Waiters>[]): void {
    this.sequence.nextEpoch();
    for (const batch of [...this.#batches]) {
      if (batch.sequence === undefined) continue;
      batch.sequence = undefined;
      // It is late and was told so: it keeps its place until its answer has been counted.
      if (batch.state === 'in-flight') continue;
      if (batch.state === 'answered') batch.state = 'ready';
      // Whose deadline has passed was told that it is not written: it does not go on either.
      const isOver = batch.isTold && batch.state === 'ready';
      const isUncertain = batch.mayBeWritten && this.#rules.failsUncertain;
      if (!isUncertain && !isOver) continue;
      this.#remove(batch);
      if (!batch.isTold) failed.push({ batch, error: sequenceLostError(batch) });
    }
  }

  #remove(batch: QueuedBatch<Waiters>): void {
    batch.state = 'over';
    if (this.#batches[0] === batch) this.#batches.shift();
    else this.#batches = this.#batches.filter((one) => one !== batch);
  }
}
