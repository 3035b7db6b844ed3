/**
 * Writes many records without a promise for each: for pipes and loads. `write` asks to wait only when
 * there is no room, or once in a while for the next turn of the event loop; what fails is told by the next
 * `write` and by `flush`.
 */
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import type { WaitingGroup } from './batch-waiters.ts';
import type { BatchReceipt } from './receipt.ts';
import { bytesOf, type ProducerRecord } from './record.ts';

/** What became of everything that was written. */
export interface BulkSummary {
  readonly written: number;
  /** Semi-sync records that were acknowledged as `leader`. */
  readonly degraded: number;
}

/** What a bulk writer needs of its producer. */
export interface BulkHost {
  readonly clock: Clock;
  /** Puts the record into a batch for the group; a promise if there is no room for another. */
  place(record: ProducerRecord, acks: Acks, group: WaitingGroup): Promise<void> | undefined;
  flush(): Promise<void>;
}

/**
 * Nothing leaves within a turn of the event loop, and whoever always has a next record would never end it.
 * Shorter turns would make smaller batches, which cost more.
 */
const turnBytesMax = 4 * 1024 * 1024;

export class BulkWriter implements AsyncDisposable {
  readonly #host: BulkHost;
  readonly #acks: Acks;
  /** Of records since the last turn that was waited for. */
  #bytesInTurn = 0;
  #written = 0;
  #degraded = 0;
  #failed = 0;
  #error: HighwaterError | undefined;
  /** Of any record that failed: the first error speaks for all of them. */
  #mayBeWritten = false;
  readonly #group: WaitingGroup = {
    written: (batch: BatchReceipt, _from: number, count: number) => {
      this.#written += count;
      if (batch.answer?.degraded === true) this.#degraded += count;
    },
    failed: (error: HighwaterError, count: number) => {
      this.#failed += count;
      this.#error ??= error;
      if (error.mayHaveBeenApplied) this.#mayBeWritten = true;
    },
  };

  constructor(host: BulkHost, acks: Acks) {
    this.#host = host;
    this.#acks = acks;
  }

  /** Records acknowledged so far. */
  get writtenCount(): number {
    return this.#written;
  }

  /** Records that have failed so far: each may have been written or not. */
  get failedCount(): number {
    return this.#failed;
  }

  /** Takes one record. Await what it returns; it is undefined while the next one may follow at once. */
  write(record: ProducerRecord): Promise<void> | undefined {
    if (this.#error !== undefined) throw this.#failure(this.#error);
    const room = this.#host.place(record, this.#acks, this.#group);
    this.#bytesInTurn += bytesOf(record);
    if (room !== undefined || this.#bytesInTurn < turnBytesMax) return room;
    this.#bytesInTurn = 0;
    return yieldToEventLoop(this.#host.clock);
  }

  /** Resolves when everything written before is acknowledged; rejects if anything failed. */
  async flush(): Promise<BulkSummary> {
    await this.#host.flush();
    if (this.#error !== undefined) throw this.#failure(this.#error);
    return { written: this.#written, degraded: this.#degraded };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.flush();
  }

  #failure(error: HighwaterError): HighwaterError {
    return new HighwaterError(error.code, error.message, {
      cause: error,
      outcome: this.#mayBeWritten ? 'maybe-written' : 'not-written',
      facts: { ...error.facts, written: this.#written, failed: this.#failed },
    });
  }
}
