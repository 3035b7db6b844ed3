/**
 * Delivers the outcome of a batch to the callers that wait for it. A `send` costs one promise per
 * record; `sendBatch` and bulk writers share one waiter among many records.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { rethrowAtCaller } from '../errors.ts';
import { withJson } from '../json.ts';
import { type BatchReceipt, Receipt } from './receipt.ts';

export type RecordWaiter = Pick<DeferredReceipt, 'resolve'>;

/** Waits for many records at once: a `sendBatch` call or a bulk writer. */
export interface GroupWaiter {
  /** `count` records of the group are in this acknowledged batch, from index `from` on. */
  onWritten(batch: BatchReceipt, from: number, count: number): void;
  onFailed(error: HighwaterError, count: number): void;
}

interface GroupRange {
  readonly group: GroupWaiter;
  readonly from: number;
  /** Undefined means to the end of the batch, so appending a record needs no update here. */
  end: number | undefined;
}

/** The waiters of one batch. Each record has exactly one, and they are added in record order. */
export class BatchWaiters {
  #ranges: GroupRange[] = [];
  /**
   * Parallel arrays for the records with their own promise, to avoid keeping an object for each.
   */
  #resolves: RecordWaiter['resolve'][] = [];
  #indexes: number[] = [];

  addRecord(index: number, waiter: RecordWaiter): void {
    this.#endRange(index);
    this.#resolves.push(waiter.resolve);
    this.#indexes.push(index);
  }

  /** Assigns the records from `index` on to a group, until another waiter is added. */
  addGroup(index: number, group: GroupWaiter): void {
    this.#endRange(index);
    this.#ranges.push({ group, from: index, end: undefined });
  }

  /** Removes and returns the waiters from index `at` on, when the batch is split. */
  splice(at: number): BatchWaiters {
    const rest = new BatchWaiters();
    const kept = this.#indexes.filter((index) => index < at).length;
    rest.#resolves = this.#resolves.splice(kept);
    rest.#indexes = this.#indexes.splice(kept).map((index) => index - at);
    for (const range of this.#ranges) {
      const { group, from, end } = range;
      if (end !== undefined && end <= at) continue;
      const restEnd = end === undefined ? undefined : end - at;
      rest.#ranges.push({ group, from: Math.max(0, from - at), end: restEnd });
      range.end = at;
    }
    this.#ranges = this.#ranges.filter(({ from }) => from < at);
    return rest;
  }

  complete(batch: BatchReceipt): void {
    for (let at = 0; at < this.#resolves.length; at++) {
      this.#resolves[at]?.(new Receipt(batch, this.#indexes[at] ?? 0));
    }
    for (const { group, from, end = batch.recordCount } of this.#ranges)
      group.onWritten(batch, from, end - from);
  }

  fail(error: HighwaterError, recordCount: number): void {
    for (const resolve of this.#resolves) failReceipt(resolve, error);
    for (const { group, from, end = recordCount } of this.#ranges)
      group.onFailed(error, end - from);
  }

  #endRange(index: number): void {
    const last = this.#ranges.at(-1);
    if (last !== undefined) last.end ??= index;
  }
}

/** Consecutive records of one `sendBatch` call that were written in the same batch. */
export interface WrittenRange {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** The offset of the first record, or `-1n` with `acks: 'none'`. */
  readonly baseOffset: bigint;
  /** The number of records. */
  readonly count: number;
  /** The epoch of the leader that acknowledged the records, or -1 with `acks: 'none'`. */
  readonly leaderEpoch: number;
  /** IDs of the brokers that had stored the records when they were acknowledged. */
  readonly storedBy: readonly number[];
  /** The size of the ISR when the records were acknowledged. */
  readonly isrSize: number;
  /** True if `semi-sync` was requested, but the topic allowed falling back to `leader`. */
  readonly isFallback: boolean;
  /** True if a retry found the records already written. They are in the log only once. */
  readonly isDuplicate: boolean;
}

/** The result of {@link Producer.sendBatch}. */
export interface SentBatch {
  /** The number of records written. */
  readonly count: number;
  /** Where the records were written, in order of acknowledgement. */
  readonly ranges: readonly WrittenRange[];
}

/** Collects the outcomes of one `sendBatch` call, and settles once every record has one. */
export class SendBatchWaiter implements GroupWaiter {
  readonly promise: Promise<SentBatch>;
  readonly #count: number;
  readonly #ranges: WrittenRange[] = [];
  readonly #settle = Promise.withResolvers<SentBatch>();
  #written = 0;
  #failed = 0;
  #error: HighwaterError | undefined;
  #mayBeWritten = false;

  constructor(count: number) {
    this.#count = count;
    this.promise = this.#settle.promise;
    this.#settleIfComplete();
  }

  /**
   * Set if the first failure was a delivery timeout. The remaining records are then not attempted.
   */
  get timeoutError(): HighwaterError | undefined {
    return this.#error?.code === 'DEADLINE_EXCEEDED' ? this.#error : undefined;
  }

  onWritten(batch: BatchReceipt, from: number, count: number): void {
    this.#written += count;
    this.#ranges.push(toWrittenRange(batch, from, count));
    this.#settleIfComplete();
  }

  onFailed(error: HighwaterError, count: number): void {
    this.#failed += count;
    this.#error ??= error;
    if (error.mayHaveBeenApplied) this.#mayBeWritten = true;
    this.#settleIfComplete();
  }

  #settleIfComplete(): void {
    if (this.#written + this.#failed < this.#count) return;
    const error = this.#error;
    if (error === undefined) {
      this.#settle.resolve({ count: this.#count, ranges: this.#ranges });
      return;
    }
    const isNothingWritten = this.#written === 0 && !this.#mayBeWritten;
    this.#settle.reject(
      new HighwaterError(
        error.code,
        `${this.#failed} of ${this.#count} records failed: ${error.message}`,
        {
          cause: error,
          outcome: isNothingWritten ? 'not-written' : 'maybe-written',
          details: { ...error.details, written: this.#written, failed: this.#failed },
        },
      ),
    );
  }
}

function toWrittenRange(batch: BatchReceipt, from: number, count: number): WrittenRange {
  const { topic, partition, response } = batch;
  return withJson({
    topic,
    partition,
    count,
    baseOffset: response === undefined ? -1n : BigInt(response.baseOffset + from),
    leaderEpoch: response?.leaderEpoch ?? -1,
    storedBy: response?.storedBy ?? [],
    isrSize: response?.isrSize ?? 0,
    isFallback: response?.degraded ?? false,
    isDuplicate: response?.duplicate ?? false,
  });
}

interface DeferredReceipt {
  readonly promise: Promise<Receipt>;
  readonly resolve: (receipt: Receipt | PromiseLike<never>) => void;
}

let lastResolve: DeferredReceipt['resolve'] = () => {};

const capture = (resolve: DeferredReceipt['resolve']): void => {
  lastResolve = resolve;
};

/**
 * Creates the promise of one `send`. A shared executor avoids allocating a closure per record,
 * which would cost as much as the promise itself.
 */
export function deferReceipt(): DeferredReceipt {
  const promise = new Promise<Receipt>(capture);
  return { promise, resolve: lastResolve };
}

/**
 * Rejects the promise of a `send`, with its caller in the stack. A thenable runs only if that promise
 * is still pending, whereas an ignored promise would be an unhandled rejection.
 */
export function failReceipt(resolve: DeferredReceipt['resolve'], error: HighwaterError): void {
  resolve({
    then: (fulfil, reject) => Promise.resolve(error).then(rethrowAtCaller).then(fulfil, reject),
  });
}
