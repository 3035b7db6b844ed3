/**
 * Who waits for the outcome of a batch. A record that was sent by itself has one promise, whose two
 * functions stand here at the record's index; records that were sent together share one group. Nothing
 * else is made per record.
 */
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { CapturedPromise } from './captured-promise.ts';
import { type BatchReceipt, Receipt } from './receipt.ts';

/** Many records with one promise: a `sendBatch`, or a bulk writer. */
export interface WaitingGroup {
  /** `count` records of the group are in this acknowledged batch, from index `from` on. */
  written(batch: BatchReceipt, from: number, count: number): void;
  failed(error: HighwaterError, count: number): void;
}

interface GroupShare {
  readonly group: WaitingGroup;
  readonly from: number;
  count: number;
}

export class BatchWaiters {
  /** The share that came last, which each record of a writer extends; not yet among `#groups`. */
  #group: WaitingGroup | undefined;
  #from = 0;
  #end = 0;
  #groups: GroupShare[] | undefined;
  /** Of the records that have a promise of their own; `#indexes` says which ones these are. */
  #resolves: CapturedPromise['resolve'][] = [];
  #rejects: CapturedPromise['reject'][] = [];
  #indexes: number[] = [];

  /** The record at an index has a promise of its own. */
  one(index: number, waiting: Pick<CapturedPromise, 'resolve' | 'reject'>): void {
    this.#resolves.push(waiting.resolve);
    this.#rejects.push(waiting.reject);
    this.#indexes.push(index);
  }

  /** So many records from an index on belong to a group. */
  group(index: number, group: WaitingGroup, count = 1): void {
    if (group !== this.#group || index !== this.#end) {
      this.#endShare();
      this.#group = group;
      this.#from = index;
    }
    this.#end = index + count;
  }

  /** Takes away who waits for the records from an index on, for a batch that begins with that one. */
  splice(from: number): BatchWaiters {
    const rest = new BatchWaiters();
    const kept = this.#indexes.filter((index) => index < from).length;
    rest.#resolves = this.#resolves.splice(kept);
    rest.#rejects = this.#rejects.splice(kept);
    rest.#indexes = this.#indexes.splice(kept).map((index) => index - from);
    for (const share of this.#shares()) {
      const { group, count } = share;
      share.count = Math.min(count, Math.max(0, from - share.from));
      if (share.count < count)
        rest.group(Math.max(0, share.from - from), group, count - share.count);
    }
    this.#groups = this.#groups?.filter(({ count }) => count > 0);
    return rest;
  }

  written(batch: BatchReceipt): void {
    for (let at = 0; at < this.#resolves.length; at++) {
      this.#resolves[at]?.(new Receipt(batch, this.#indexes[at] ?? 0));
    }
    for (const { group, from, count } of this.#shares()) group.written(batch, from, count);
  }

  failed(error: HighwaterError): void {
    for (const reject of this.#rejects) reject(error);
    for (const { group, count } of this.#shares()) group.failed(error, count);
  }

  #shares(): readonly GroupShare[] {
    this.#endShare();
    return this.#groups ?? [];
  }

  #endShare(): void {
    const group = this.#group;
    this.#group = undefined;
    if (group !== undefined)
      (this.#groups ??= []).push({ group, from: this.#from, count: this.#end - this.#from });
  }
}
