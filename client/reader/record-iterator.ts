/**
 * Records one by one out of batches: one settled promise for each, and nothing else. What is left of a batch
 * is not handed out once its reader was closed or given up.
 */
import type { RecordCursor } from '../../proto/records/record-cursor.ts';
import { nextRecord, type ReadBatch, type ReadRecord } from './read-record.ts';
import type { Turns } from './turns.ts';

export class RecordIterator implements AsyncIterator<ReadRecord> {
  readonly #batches: AsyncIterator<ReadBatch>;
  readonly #turns: Turns;
  readonly #isOver: () => boolean;
  #batch: ReadBatch | undefined;
  #cursor: RecordCursor | undefined;
  /** The question for the next batch that is under way: who asks meanwhile comes after it. */
  #asked: Promise<unknown> | undefined;

  constructor(batches: AsyncIterator<ReadBatch>, turns: Turns, isOver: () => boolean) {
    this.#batches = batches;
    this.#turns = turns;
    this.#isOver = isOver;
  }

  next(): Promise<IteratorResult<ReadRecord>> {
    const before = this.#asked ?? this.#turns.owed();
    if (before !== undefined) {
      const again = (): Promise<IteratorResult<ReadRecord>> => this.next();
      return before.then(again, again);
    }
    const record = this.#inBatch();
    if (record !== undefined) return Promise.resolve({ value: record, done: false });
    const asked = this.#fromNextBatch().finally(() => {
      this.#asked = undefined;
    });
    this.#asked = asked;
    return asked;
  }

  async return(): Promise<IteratorResult<ReadRecord>> {
    this.#batch = undefined;
    this.#cursor = undefined;
    await this.#batches.return?.();
    return { value: undefined, done: true };
  }

  #inBatch(): ReadRecord | undefined {
    if (this.#batch === undefined || this.#cursor === undefined || this.#isOver()) return undefined;
    return nextRecord(this.#batch.place, this.#cursor);
  }

  async #fromNextBatch(): Promise<IteratorResult<ReadRecord>> {
    for (;;) {
      const step = await this.#batches.next();
      if (step.done === true) return { value: undefined, done: true };
      this.#batch = step.value;
      this.#cursor = await this.#open(step.value);
      const record = this.#inBatch();
      if (record !== undefined) return { value: record, done: false };
    }
  }

  /** A loop does not leave an iterator that has failed, so this one leaves by itself. */
  async #open(batch: ReadBatch): Promise<RecordCursor> {
    try {
      return batch.cursor();
    } catch (caught) {
      await this.return();
      throw caught;
    }
  }
}
