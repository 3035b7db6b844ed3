/**
 * The second stage of a write: admits a valid batch once it has passed the checks that depend on other
 * features, such as transactions and locks. Some of them have to ask a coordinator first.
 *
 * While a check is pending, its batch and that producer's later batches for the partition wait in
 * arrival order. Every check then runs again, in the same tick as the append, so nothing can
 * invalidate a verdict in between. A batch that passes immediately is never queued.
 */

import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { Admission } from '../admission.ts';
import type { AppendCandidate, BatchAppender } from './batch-appender.ts';
import {
  checkSequence,
  isAlreadyWritten,
  isCertainlyNew,
  wouldBeAppended,
} from './sequence-check.ts';

/**
 * Returns undefined to pass the batch, or a failure to reject it. A check that cannot decide yet
 * returns a promise. If that resolves to undefined the check is called again, so it must remember
 * what it has learned.
 */
export type AppendCheck = (
  candidate: AppendCandidate,
) => Failure | Promise<Failure | undefined> | undefined;

interface Waiter {
  readonly candidate: AppendCandidate;
  readonly key: string;
  readonly timer: Timer;
}

/** The memory that a waiting batch holds, apart from its request buffer. */
const waiterBytes = 2048;
/** The memory of a decoded plain record, apart from its key and value. */
const plainRecordBytes = 256;

export class AppendGate {
  readonly #clock: Clock;
  readonly #checks: readonly AppendCheck[];
  readonly #appender: BatchAppender;
  readonly #admission: Admission;
  /** Waiting batches in arrival order. The first of each queue has a pending check. */
  readonly #queues = new Map<string, Set<Waiter>>();
  /** The number of waiting batches that retain each request buffer. */
  readonly #payloads = new Map<Buffer, number>();
  #waitingBytes = 0;

  /** The checks run in the given order. */
  constructor(
    clock: Clock,
    checks: readonly AppendCheck[],
    appender: BatchAppender,
    admission: Admission,
  ) {
    this.#admission = admission;
    this.#clock = clock;
    this.#checks = checks;
    this.#appender = appender;
  }

  submit(candidate: AppendCandidate): void {
    const isBehind = this.#queues.size > 0 && this.#queues.has(queueKey(candidate));
    // Any other batch has not been held to the topic's limits, so it must not be appended later.
    if (isBehind && isCertainlyNew(candidate.hosted.replica, candidate.verdict))
      return void this.#enqueue(candidate);
    const outcome = this.#check(candidate);
    if (outcome instanceof Promise) this.#resumeAfter(outcome, this.#enqueue(candidate));
    else this.#finish(candidate, outcome);
  }

  #check(candidate: AppendCandidate, options?: { hasWaited: true }): ReturnType<AppendCheck> {
    try {
      if (options?.hasWaited) renewVerdict(candidate);
      // The replica itself acknowledges or rejects any other batch.
      if (!wouldBeAppended(candidate.hosted.replica, candidate.verdict)) return undefined;
      const denial = options?.hasWaited && this.#denial(candidate);
      if (denial !== undefined) return denial;
      for (const check of this.#checks) {
        const outcome = check(candidate);
        if (outcome !== undefined) return outcome;
      }
      return undefined;
    } catch (caught) {
      return notWritten(caught);
    }
  }

  /** The client may have lost its session or its right during the wait. */
  #denial(candidate: AppendCandidate): Failure | undefined {
    return (
      this.#admission.sessionDenial(candidate) ??
      this.#admission.topicDenial(candidate, 'write', candidate.write)
    );
  }

  /** A retry of a batch that is in the log is acknowledged despite a failure. */
  #finish(candidate: AppendCandidate, failure: Failure | undefined): void {
    if (failure === undefined || isAlreadyWritten(candidate.verdict))
      this.#appender.append(candidate);
    else this.#appender.reject(candidate, failure);
  }

  /** Rejects the batch and returns undefined if too much is waiting already. */
  #enqueue(candidate: AppendCandidate): Waiter | undefined {
    if (this.#waitingBytes >= limits.maxUnverifiedWriteBytes) {
      const message = `${this.#waitingBytes} bytes of writes are waiting for verification (limit ${limits.maxUnverifiedWriteBytes}); retry later`;
      this.#finish(candidate, createFailure('OVERLOADED', { message }));
      return undefined;
    }
    const key = queueKey(candidate);
    const timer = this.#clock.after(Math.max(0, candidate.deadlineMs - this.#clock.now()), () => {
      const message = 'the write timed out while waiting for verification';
      this.#fail(waiter, createFailure('ACK_TIMEOUT', { message, outcome: 'not-written' }));
    });
    const waiter = { candidate, key, timer };
    this.#queues.set(key, (this.#queues.get(key) ?? new Set()).add(waiter));
    this.#account(candidate, 1);
    return waiter;
  }

  #resumeAfter(outcome: Promise<Failure | undefined>, waiter: Waiter | undefined): void {
    void outcome.catch(notWritten).then((failure) => {
      if (waiter === undefined || !this.#isFirst(waiter)) return;
      if (failure === undefined) this.#drain(waiter.key);
      else this.#fail(waiter, failure);
    });
  }

  #fail(waiter: Waiter, failure: Failure): void {
    const wasFirst = this.#isFirst(waiter);
    this.#remove(waiter);
    this.#finish(renewVerdict(waiter.candidate), failure);
    if (wasFirst) this.#drain(waiter.key);
  }

  /** Finishes waiting batches, up to the next one with a pending check. */
  #drain(key: string): void {
    for (const waiter of this.#queues.get(key) ?? []) {
      const outcome = this.#check(waiter.candidate, { hasWaited: true });
      if (outcome instanceof Promise) return this.#resumeAfter(outcome, waiter);
      this.#remove(waiter);
      this.#finish(waiter.candidate, outcome);
    }
    this.#queues.delete(key);
  }

  #isFirst(waiter: Waiter): boolean {
    const [first] = this.#queues.get(waiter.key) ?? [];
    return first === waiter;
  }

  #remove(waiter: Waiter): void {
    waiter.timer.cancel();
    this.#queues.get(waiter.key)?.delete(waiter);
    this.#account(waiter.candidate, -1);
  }

  #account({ payload, batch, header, write }: AppendCandidate, change: 1 | -1): void {
    const before = this.#payloads.get(payload) ?? 0;
    const after = before + change;
    if (after === 0) this.#payloads.delete(payload);
    else this.#payloads.set(payload, after);
    let bytes = waiterBytes;
    if (before === 0 || after === 0) bytes += payload.length;
    if (batch !== write.data) bytes += batch.length;
    if ('records' in write.data) bytes += batch.length + header.recordCount * plainRecordBytes;
    this.#waitingBytes += change * bytes;
  }
}

/** Batches without a producer ID share one queue per partition. */
function queueKey({ hosted: { replica }, header }: AppendCandidate): string {
  return `${replica.topicId}/${replica.partition}/${header.producerId}`;
}

function renewVerdict(candidate: AppendCandidate): AppendCandidate {
  candidate.verdict = checkSequence(candidate.hosted.replica, candidate.header);
  return candidate;
}

/** Whatever the outcome of a check's own call, the batch was not appended. */
function notWritten(caught: unknown): Failure {
  return { ...errorToFailure(caught), maybeWritten: false };
}
