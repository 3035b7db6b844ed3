import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type Lane, schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { ClientLog } from '../client-log.ts';
import { estimateRecordBytes, type ProducerRecord } from '../records/producer-record.ts';
import { isPending } from '../typed/maybe-async.ts';
import { encodeRecord, type RecordFor, type Topic, topicNameOf } from '../typed/topic.ts';
import type { GroupWaiter } from './batch-waiters.ts';
import type { BatchReceipt } from './receipt.ts';

/** Totals for a {@link BulkWriter} since it was created. */
export interface BulkSummary {
  /** The number of records acknowledged. */
  readonly written: number;
  /** How many of them requested `semi-sync`, but were acknowledged by the leader alone. */
  readonly fallbacks: number;
}

interface BulkHost {
  readonly clock: Clock;
  readonly log: ClientLog;
  /** Appends a record once it is encoded. Returns a promise if the next one must wait for memory. */
  append(
    topic: string,
    record: ProducerRecord | Promise<ProducerRecord>,
    group: GroupWaiter,
  ): Promise<void> | undefined;
  flush(): Promise<void>;
}

/**
 * Requests are sent between event-loop ticks, so a caller that always has another record must be
 * made to yield. At this rate it does so every 4 MB. More often would produce smaller, less efficient batches.
 */
const bytesPerMicro = 4_096;
/** The cost of a record whose codec is asynchronous, and whose size is therefore unknown. */
const pendingMicros = 5;

/**
 * Writes many records without a promise for each, for imports and pipelines. A failure is reported
 * by the next {@link write} or {@link flush}. Created by {@link Producer.writer}.
 *
 * @example
 * const writer = producer.writer();
 * for (const value of values) await writer.write({ topic: 'events', value });
 * await writer.flush();
 */
export class BulkWriter implements AsyncDisposable {
  readonly #host: BulkHost;
  readonly #lane: Lane;
  /** The pending yield to the event loop. Writes share it if the caller keeps writing without awaiting it. */
  #turn: Promise<void> | undefined;
  #written = 0;
  #fallbacks = 0;
  #failed = 0;
  #error: HighwaterError | undefined;
  /** True if any failed record may have been written, not only those of the first error. */
  #mayBeWritten = false;
  readonly #group: GroupWaiter = {
    onWritten: (batch: BatchReceipt, _from: number, count: number) => {
      this.#written += count;
      if (batch.response?.degraded === true) this.#fallbacks += count;
    },
    onFailed: (error: HighwaterError, count: number) => {
      this.#failed += count;
      this.#error ??= error;
      if (error.mayHaveBeenApplied) this.#mayBeWritten = true;
    },
  };

  /** @internal */
  constructor(host: BulkHost) {
    this.#host = host;
    this.#lane = schedulerOf(host.clock).encoding;
  }

  /** Records acknowledged so far. */
  get writtenCount(): number {
    return this.#written;
  }

  /** Records that have failed so far. Some of them may have been written. */
  get failedCount(): number {
    return this.#failed;
  }

  /**
   * Queues one record. Returns a promise when the caller must wait before writing more, and
   * undefined otherwise.
   * @throws If the record is invalid or an earlier record has failed.
   */
  write<T extends string | Topic = string>(record: RecordFor<T>): Promise<void> | undefined {
    if (this.#error !== undefined) throw this.#failure(this.#error);
    const encoded = encodeRecord(record, this.#host.log);
    const backpressure = this.#host.append(topicNameOf(record?.topic), encoded, this.#group);
    const micros = isPending(encoded)
      ? pendingMicros
      : estimateRecordBytes(encoded) / bytesPerMicro;
    const mustYield = this.#lane.mustYield(micros);
    if (backpressure !== undefined || !mustYield) return backpressure;
    this.#turn ??= this.#lane.yield().then(() => (this.#turn = undefined));
    return this.#turn;
  }

  /** Resolves when everything written before is acknowledged; rejects if anything failed. */
  async flush(): Promise<BulkSummary> {
    await this.#host.flush();
    if (this.#error !== undefined) throw this.#failure(this.#error);
    return { written: this.#written, fallbacks: this.#fallbacks };
  }

  /** Calls {@link flush}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.flush();
  }

  #failure(error: HighwaterError): HighwaterError {
    return new HighwaterError(error.code, error.message, {
      cause: error,
      outcome: this.#mayBeWritten ? 'maybe-written' : 'not-written',
      details: { ...error.details, written: this.#written, failed: this.#failed },
    });
  }
}
