/**
 * Leader-side admission: checks that a batch must pass before it is appended, some of which have to
 * ask a coordinator or do slow work first.
 *
 * While a check is pending, its batch and that producer's later batches for the partition wait in
 * arrival order. Every check then runs again, in the same tick as the append, so nothing can
 * invalidate a verdict in between. A batch that passes immediately is never queued.
 */

import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { ProducerVerdict } from '../../replication/core/inputs.ts';
import type { Partition, ProduceOptions } from '../../replication/partition.ts';
import type { Principal } from '../../security/authenticator.ts';
import type { HostedPartition } from '../hosted-partitions.ts';
import type { PartitionWrite } from './produce-request.ts';

/** A batch with a valid header that is about to be appended. The same object is used for every check. */
export interface AppendCandidate extends ProduceOptions {
  readonly principal: Principal;
  readonly hosted: HostedPartition;
  readonly write: PartitionWrite;
  readonly batch: Buffer;
  readonly header: BatchHeader;
  /** The request buffer that the batch retains while it waits. */
  readonly payload: Buffer;
}

/**
 * Returns undefined to pass the batch, or a failure to reject it. A check that cannot decide yet
 * returns a promise. If that resolves to undefined the check is called again, so it must remember
 * what it has learned.
 */
export type AppendCheck = (
  candidate: AppendCandidate,
) => Failure | Promise<Failure | undefined> | undefined;

/**
 * Runs in the tick in which a transactional batch is appended or found to be a duplicate. The batch
 * replicates meanwhile, and is acknowledged only if the check succeeds too.
 */
export type AckCheck = (candidate: AppendCandidate) => Promise<void>;

interface Waiter<Candidate> {
  readonly candidate: Candidate;
  readonly key: string;
  readonly timer: Timer;
}

/** The memory that a waiting batch holds, apart from its request buffer. */
const waiterBytes = 2048;
/** The memory of a decoded plain record, apart from its key and value. */
const plainRecordBytes = 256;

export class AppendGate<Candidate extends AppendCandidate> {
  readonly #clock: Clock;
  readonly #finish: (candidate: Candidate, failure: Failure | undefined) => void;
  readonly #checks: AppendCheck[] = [];
  /** Waiting batches in arrival order. The first of each queue has a pending check. */
  readonly #queues = new Map<string, Set<Waiter<Candidate>>>();
  /** The number of waiting batches that retain each request buffer. */
  readonly #payloads = new Map<Buffer, number>();
  #waitingBytes = 0;

  /** `finish` is called once per batch. Without a failure, it must append before it returns. */
  constructor(clock: Clock, finish: (candidate: Candidate, failure: Failure | undefined) => void) {
    this.#clock = clock;
    this.#finish = finish;
  }

  /** Checks run in the order in which they were added. */
  addCheck(check: AppendCheck): void {
    this.#checks.push(check);
  }

  submit(candidate: Candidate): void {
    const isBehind = this.#queues.size > 0 && this.#queues.has(queueKey(candidate));
    // Any other batch has not been held to the topic's limits, so it must not be appended later.
    if (isBehind && isCertainlyNew(candidate.hosted.replica, candidate.header))
      return void this.#enqueue(candidate);
    const verdict = this.#check(candidate);
    if (verdict instanceof Promise) this.#resumeAfter(verdict, this.#enqueue(candidate));
    else this.#finish(candidate, verdict);
  }

  #check(candidate: Candidate): ReturnType<AppendCheck> {
    try {
      if (!wouldBeAppended(candidate)) return undefined;
      for (const check of this.#checks) {
        const verdict = check(candidate);
        if (verdict !== undefined) return verdict;
      }
      return undefined;
    } catch (caught) {
      return notWritten(caught);
    }
  }

  /** Rejects the batch and returns undefined if too much is waiting already. */
  #enqueue(candidate: Candidate): Waiter<Candidate> | undefined {
    if (this.#waitingBytes >= limits.maxUnverifiedWriteBytes) {
      const message = `${this.#waitingBytes} bytes of writes are waiting for verification (limit ${limits.maxUnverifiedWriteBytes}); retry later`;
      this.#reject(candidate, createFailure('OVERLOADED', { message }));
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

  #resumeAfter(verdict: Promise<Failure | undefined>, waiter: Waiter<Candidate> | undefined): void {
    void verdict.catch(notWritten).then((failure) => {
      if (waiter === undefined || !this.#isFirst(waiter)) return;
      if (failure === undefined) this.#drain(waiter.key);
      else this.#fail(waiter, failure);
    });
  }

  #fail(waiter: Waiter<Candidate>, failure: Failure): void {
    const wasFirst = this.#isFirst(waiter);
    this.#remove(waiter);
    this.#reject(waiter.candidate, failure);
    if (wasFirst) this.#drain(waiter.key);
  }

  /** Rejects a batch, unless it is a retry of one in the log, which the replica acknowledges. */
  #reject(candidate: Candidate, failure: Failure): void {
    const verdict = candidate.hosted.replica.log.checkSequence(candidate.header);
    this.#finish(candidate, isAlreadyWritten(verdict) ? undefined : failure);
  }

  /** Finishes waiting batches, up to the next one with a pending check. */
  #drain(key: string): void {
    for (const waiter of this.#queues.get(key) ?? []) {
      const verdict = this.#check(waiter.candidate);
      if (verdict instanceof Promise) return this.#resumeAfter(verdict, waiter);
      this.#remove(waiter);
      this.#finish(waiter.candidate, verdict);
    }
    this.#queues.delete(key);
  }

  #isFirst(waiter: Waiter<Candidate>): boolean {
    const [first] = this.#queues.get(waiter.key) ?? [];
    return first === waiter;
  }

  #remove(waiter: Waiter<Candidate>): void {
    waiter.timer.cancel();
    this.#queues.get(waiter.key)?.delete(waiter);
    this.#account(waiter.candidate, -1);
  }

  #account({ payload, batch, header, write }: Candidate, change: 1 | -1): void {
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

/** Deduplication comes before every check (rule idempotent-producers), so the replica handles all other batches. */
function wouldBeAppended({ hosted: { replica }, header }: AppendCandidate): boolean {
  const verdict = replica.isLeader ? replica.log.checkSequence(header) : undefined;
  // The marker of the producer's previous transaction arrives while the next one is being verified.
  if (verdict?.kind === 'rejected') return verdict.code === 'CONCURRENT_TRANSACTIONS';
  return verdict?.kind === 'fresh';
}

/** Only a leader with loaded producer state can tell. Any other replica rejects the append itself. */
export function isCertainlyNew(replica: Partition, header: BatchHeader): boolean {
  const verdict = replica.isLeader ? replica.log.checkSequence(header) : undefined;
  return verdict !== undefined && !isAlreadyWritten(verdict);
}

/** DUPLICATE_SEQUENCE means that the batch was written, but its offset is no longer remembered. */
export function isAlreadyWritten(verdict: ProducerVerdict | undefined): boolean {
  if (verdict?.kind === 'rejected') return verdict.code === 'DUPLICATE_SEQUENCE';
  return verdict?.kind === 'duplicate';
}

/** Whatever the outcome of a check's own call, the batch was not appended. */
function notWritten(caught: unknown): Failure {
  return { ...errorToFailure(caught), maybeWritten: false };
}
