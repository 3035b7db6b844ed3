/**
 * Who waits for the outcome of a batch. A record that was sent by itself has one promise, whose two
 * functions stand here at the record's index; records that were sent together share one group. Nothing
 * else is made per record.
 *
 * Invariant: each record of the batch has one who waits for it, and these are named in the order of the records.
 */
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { CapturedPromise } from './captured-promise.ts';
import { type BatchReceipt, Receipt } from './receipt.ts';

export type WaitingOne = Pick<CapturedPromise, 'resolve' | 'reject'>;

/** Many records with one promise: a `sendBatch`, or a bulk writer. */
export interface WaitingGroup {
  /** `count` records of the group are in this acknowledged batch, from index `from` on. */
  written(batch: BatchReceipt, from: number, count: number): void;
  failed(error: HighwaterError, count: number): void;
}

interface GroupShare {
  readonly group: WaitingGroup;
  readonly from: number;
  /** Undefined: it goes on to the end of the batch, so that a further record changes nothing here. */
  end: number | undefined;
}

export class BatchWaiters {
  #shares: GroupShare[] = [];
  /** Of the records that have a promise of their own; `#indexes` says which ones these are. */
  #resolves: WaitingOne['resolve'][] = [];
  #rejects: WaitingOne['reject'][] = [];
  #indexes: number[] = [];

  /** The record at an index has a promise of its own. */
  one(index: number, waiting: WaitingOne): void {
    this.#endShare(index);
    this.#resolves.push(waiting.resolve);
    this.#rejects.push(waiting.reject);
    this.#indexes.push(index);
  }

  /** The records from an index on belong to a group, until somebody else is named. */
  group(index: number, group: WaitingGroup): void {
    this.#endShare(index);
    this.#shares.push({ group, from: index, end: undefined });
  }

  /** Takes away who waits for the records from an index on, for a batch that begins with that one. */
  splice(at: number): BatchWaiters {
    const rest = new BatchWaiters();
    const kept = this.#indexes.filter((index) => index < at).length;
    rest.#resolves = this.#resolves.splice(kept);
    rest.#rejects = this.#rejects.splice(kept);
    rest.#indexes = this.#indexes.splice(kept).map((index) => index - at);
    for (const share of this.#shares) {
      const { group, from, end } = share;
      if (end !== undefined && end <= at) continue;
      const restEnd = end === undefined ? undefined : end - at;
      rest.#shares.push({ group, from: Math.max(0, from - at), end: restEnd });
      share.end = at;
    }
    this.#shares = this.#shares.filter(({ from }) => from < at);
    return rest;
  }

  written(batch: BatchReceipt): void {
    for (let at = 0; at < this.#resolves.length; at++) {
      this.#resolves[at]?.(new Receipt(batch, this.#indexes[at] ?? 0));
    }
    for (const { group, from, end = batch.recordCount } of this.#shares)
      group.written(batch, from, end - from);
  }

  failed(error: HighwaterError, recordCount: number): void {
    for (const reject of this.#rejects) reject(error);
    for (const { group, from, end = recordCount } of this.#shares) group.failed(error, end - from);
  }

  #endShare(index: number): void {
    const last = this.#shares.at(-1);
    if (last !== undefined) last.end ??= index;
  }
}
