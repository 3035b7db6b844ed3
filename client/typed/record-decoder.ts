/**
 * Decodes records just before the application receives them. Fetching, key ordering, commits and
 * dead letters therefore all work on the stored bytes.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { ReadRecord } from '../records/read-record.ts';
import { invalidRequest, preview } from '../validation.ts';
import { andThen, isPending } from './maybe-async.ts';
import { decodeRecord, type Topic } from './topic.ts';

/** Receives a record that does not match its topic definition. A returned promise is awaited. */
export type InvalidRecordListener = (error: HighwaterError, record: ReadRecord) => unknown;

type Handler<Item> = (record: Item, signal: AbortSignal) => unknown;

/** `Item` is the union of the record types of the given topics. */
export class RecordDecoder<Item> {
  readonly #topics = new Map<string, Topic>();
  readonly #onInvalid: InvalidRecordListener | undefined;

  constructor(topics: readonly (string | Topic)[], onInvalid: InvalidRecordListener | undefined) {
    if (onInvalid !== undefined && typeof onInvalid !== 'function')
      throw invalidRequest(`onInvalid ${preview(onInvalid)}: expected a function`);
    this.#onInvalid = onInvalid;
    for (const topic of topics) {
      if (typeof topic === 'string') continue;
      if ((this.#topics.get(topic.name) ?? topic) !== topic)
        throw invalidRequest(`topics: "${topic.name}" has two definitions; expected one`);
      this.#topics.set(topic.name, topic);
    }
  }

  /** Decodes on every attempt, so that a retry does not see what a failed handler modified. */
  wrapHandler(handler: Handler<Item>): Handler<ReadRecord> {
    if (this.#topics.size === 0) return handler as Handler<unknown>;
    return (raw, signal) =>
      andThen(this.#decode(raw), (record) =>
        record === undefined ? undefined : handler(record, signal),
      );
  }

  /** Like `wrapHandler`. A record that `onInvalid` has skipped stays out of the batch's retries. */
  wrapBatchHandler(handler: Handler<Item[]>): Handler<ReadRecord[]> {
    if (this.#topics.size === 0) return handler as Handler<unknown>;
    const skipped = new WeakSet<ReadRecord>();
    return async (batch, signal) => {
      const records: Item[] = [];
      for (const raw of batch) {
        const decoded = skipped.has(raw) ? undefined : this.#decode(raw);
        const record = isPending(decoded) ? await decoded : decoded;
        if (record === undefined) skipped.add(raw);
        else records.push(record);
      }
      if (records.length > 0) await handler(records, signal);
    };
  }

  /** Written by hand, because a generator's `return` could not interrupt a waiting `next`. */
  wrapIterator(records: AsyncIterator<ReadRecord>): AsyncIterator<Item> {
    if (this.#topics.size === 0) return records as AsyncIterator<Item>;
    const end = async (): Promise<IteratorResult<Item>> => {
      await records.return?.();
      return { value: undefined, done: true };
    };
    const next = async (): Promise<IteratorResult<Item>> => {
      for (;;) {
        const step = await records.next();
        if (step.done === true) return step;
        try {
          const decoded = this.#decode(step.value);
          const value = isPending(decoded) ? await decoded : decoded;
          if (value !== undefined) return { value, done: false };
        } catch (caught) {
          // `for await` does not call `return` after an error, and the record must stay unhandled.
          await end();
          throw caught;
        }
      }
    };
    return { next, return: end };
  }

  /** Returns undefined for a record that `onInvalid` has skipped. */
  #decode(raw: ReadRecord): Item | Promise<Item | undefined> {
    const topic = this.#topics.get(raw.topic);
    if (topic === undefined) return raw as Item;
    try {
      const record = decodeRecord(topic, raw) as Item | Promise<Item>;
      return isPending(record)
        ? record.catch((caught: unknown) => this.#skip(caught, raw))
        : record;
    } catch (caught) {
      return this.#skip(caught, raw);
    }
  }

  async #skip(caught: unknown, raw: ReadRecord): Promise<undefined> {
    const error = HighwaterError.from(caught);
    if (error.code !== 'SCHEMA_MISMATCH') throw caught;
    if (this.#onInvalid === undefined)
      throw new HighwaterError(
        error.code,
        `${error.message} (onInvalid, or deadLetter in run or transform, continues past such records)`,
        error,
      );
    await this.#onInvalid(error, raw);
    return undefined;
  }
}
