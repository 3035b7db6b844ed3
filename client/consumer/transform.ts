/**
 * The exactly-once loop behind `Consumer.transform`. Each transaction covers the records that are
 * ready, so it is short when the input is quiet and large under load.
 *
 * A record stays in flight until it is committed, so a rebalance waits for the commit. When a record
 * causes an abort, the others are kept for the next transaction. Any other abort rewinds the consumer.
 */

import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientContext } from '../context/client-context.ts';
import { Producer } from '../producer/producer.ts';
import type { Transaction } from '../producer/transaction.ts';
import type { ReadRecord } from '../records/read-record.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
  withDurations,
} from '../validation.ts';
import { untilAborted } from '../waiting.ts';
import type { ConsumerPipeline } from './consumer-pipeline.ts';
import { committableCount } from './core/transform-progress.ts';
import { FailurePolicy } from './failure-policy.ts';
import { KeyedTasks } from './keyed-tasks.ts';
import type { Delivery } from './record-source.ts';
import { concurrencyOf, type RunOptions, runOptionNames } from './run-options.ts';
import { type TransformContext, TransformRecord } from './transform-record.ts';

/** Handles one record within a transaction. It runs again for that record if the transaction aborts. */
export type TransformHandler<Item = ReadRecord> = (
  record: Item,
  transaction: Transaction,
) => unknown;

/** Options for {@link Consumer.transform}. */
export interface TransformOptions extends RunOptions {
  /**
   * The producer that runs the transactions. Give it a stable `transactionalId`, so that a restart
   * aborts its predecessor's transaction at once instead of waiting for the timeout.
   * @defaultValue a producer with a generated ID and a transaction timeout of 10 seconds
   */
  readonly producer?: Producer;
  /**
   * The most input records in one transaction.
   * @defaultValue 1000
   */
  readonly maxRecords?: number;
  /**
   * How long a transaction keeps taking records that are ready, in milliseconds. It commits sooner
   * if none is.
   * @defaultValue 100
   */
  readonly commitIntervalMs?: Duration;
}

const defaultTimeoutMs = 10_000;
/** Aborts a transaction. Its code lets the error of a failed send take precedence. */
class UnfinishedOutput extends HighwaterError {
  constructor() {
    super('TRANSACTION_ABORTED', 'the transaction holds the output of an unfinished record');
  }
}

/** How soon a retry delay notices a close or rebalance. */
const cancelCheckMs = 100;
const backoff = { minMs: 20, maxMs: 1_000 };
/** Failures that a new transaction can overcome, although the same request cannot. */
const transientCodes: ReadonlySet<ErrorCode> = new Set([
  'STALE_GENERATION',
  'UNKNOWN_MEMBER',
  'UNKNOWN_TRANSACTIONAL_ID',
  'TRANSACTION_ABORTED',
  'OUT_OF_ORDER_SEQUENCE',
  'UNKNOWN_PRODUCER',
]);

export class TransformLoop {
  readonly #context: ClientContext;
  readonly #pipeline: ConsumerPipeline;
  readonly #shared: TransformContext;
  readonly #producer: Producer;
  readonly #ownsProducer: boolean;
  readonly #maxRecords: number;
  readonly #commitIntervalMs: number;
  readonly #concurrency: number;
  /** The delivered records that are not committed yet, in order. */
  #pending: TransformRecord[] = [];
  /** Halved when a transaction fails, because a slow record could make the same one time out forever. */
  #recordLimit: number;

  constructor(
    context: ClientContext,
    pipeline: ConsumerPipeline,
    handler: TransformHandler,
    options: TransformOptions,
  ) {
    rejectUnknownOptions(
      validateOptions(options, 'transform'),
      { ...runOptionNames, producer: true, maxRecords: true, commitIntervalMs: true },
      'transform',
    );
    const { producer, maxRecords = 1_000, commitIntervalMs = 100 } = withDurations(options);
    if (producer !== undefined && !(producer instanceof Producer))
      throw invalidRequest('transform: producer must be a result of client.producer()');
    this.#context = context;
    this.#pipeline = pipeline;
    const policy = new FailurePolicy(context, pipeline, options);
    this.#shared = { client: context, pipeline, policy, handler };
    this.#concurrency = concurrencyOf(options);
    this.#maxRecords = validateCount(maxRecords, 1, 'maxRecords');
    this.#commitIntervalMs = validateCount(commitIntervalMs, 0, 'commitIntervalMs');
    this.#recordLimit = this.#maxRecords;
    this.#ownsProducer = producer === undefined;
    this.#producer =
      producer ??
      new Producer(
        context,
        { transactionTimeoutMs: defaultTimeoutMs },
        () => undefined,
        context.runtime.tracing,
      );
  }

  /** Resolves when the consumer closes. */
  async run(): Promise<void> {
    const { signal } = this.#pipeline;
    const closeProducer = (): void => {
      if (this.#ownsProducer) void this.#producer.close({ timeoutMs: 0 });
    };
    listenForAbort(signal, closeProducer);
    try {
      await this.#shared.policy.checkTopic('transform');
      // A commit that an earlier run has left pending must not land after a transaction's.
      const { assignments, committer } = this.#pipeline;
      await Promise.all(Array.from(assignments.owned(), ({ key }) => committer.flush(key)));
      await this.#loop();
    } finally {
      this.#rewind();
      signal.removeEventListener('abort', closeProducer);
      closeProducer();
    }
  }

  async #loop(): Promise<void> {
    const { source, signal, settings } = this.#pipeline;
    const { runtime, log } = this.#context;
    const delays = new Backoff(backoff, runtime.random);
    while (!source.isFinished) {
      this.#dropCancelled();
      this.#pending[0]?.throwIfStopped();
      const delayMs = this.#pending[0]?.delayMs ?? 0;
      if (delayMs > 0) {
        await sleep(runtime.clock, Math.min(delayMs, cancelCheckMs));
        continue;
      }
      try {
        // An empty transaction only aborts an earlier one that was left open. Its pending offsets
        // would keep the consumer from starting.
        await this.#producer.runTransaction(() => undefined);
        if (this.#pending.length === 0 && !this.#add(await source.nextRecord())) return;
        await this.#transact();
        delays.reset();
      } catch (caught) {
        if (signal.aborted && !isInDoubt(caught)) return;
        if (!isTransient(caught)) throw caught;
        this.#rewind();
        log.warnPeriodically(
          'HIGHWATER_TRANSACTION_RETRIED',
          `A transaction of group "${settings.group}" was aborted and will be retried: ${caught.message}`,
          { group: settings.group, err: caught },
        );
        await sleep(runtime.clock, delays.nextDelayMs(), signal).catch(() => undefined);
      }
    }
    // Throws the error that ended the consumer, if there is one.
    await source.nextRecord();
  }

  /** Runs one transaction. It throws only if that fails for a reason other than its records. */
  async #transact(): Promise<void> {
    const records: TransformRecord[] = [];
    try {
      // Only the application's own producer can be used by mistake inside the handler.
      const method = this.#ownsProducer ? 'runTransaction' : 'transaction';
      const committed = await this.#producer[method](async (transaction) => {
        await untilAborted(this.#handleReady(transaction, records), this.#pipeline.signal);
        const count = committableCount(records);
        if (count === 'abort' || this.#pipeline.signal.aborted) throw new UnfinishedOutput();
        for (const record of records.slice(0, count)) record.stageOffset(transaction);
        return count;
      });
      for (const record of this.#pending.splice(0, committed)) record.onCommitted();
      this.#recordLimit = Math.min(this.#maxRecords, 2 * this.#recordLimit);
    } catch (caught) {
      const blamed = records.filter((record) => record.blameOutput(records.length === 1));
      if (blamed.length > 0 || caught instanceof UnfinishedOutput) return;
      this.#recordLimit = Math.max(1, Math.floor(records.length / 2));
      throw caught;
    }
  }

  /** Handles the records that are ready, until one does not finish. Adds each to `records`. */
  async #handleReady(transaction: Transaction, records: TransformRecord[]): Promise<void> {
    const { clock } = this.#context.runtime;
    const { source } = this.#pipeline;
    const openedAtMs = clock.now();
    const tasks = new KeyedTasks(this.#concurrency);
    // The position of the first record that did not finish. Starting a later one would be in vain.
    let stoppedAt = Infinity;
    const start = (record: TransformRecord): Promise<void> => {
      record.reset();
      const index = records.push(record);
      return tasks.add(record.key, async () => {
        if (index < stoppedAt) await record.run(transaction, openedAtMs);
        if (!record.isFinished) stoppedAt = Math.min(stoppedAt, index);
      });
    };
    try {
      for (const record of this.#pending) {
        if (stoppedAt < Infinity || (record.isSuspect && records.length > 0)) return;
        await start(record);
        if (record.isSuspect || stoppedAt < Infinity || records.length >= this.#recordLimit) return;
        if (clock.now() >= openedAtMs + this.#commitIntervalMs) return;
        if (records.length === this.#pending.length)
          this.#add(source.pollRecord() ?? (await this.#nextIfReady()));
      }
    } finally {
      await tasks.finished();
    }
  }

  #add(delivery: Delivery<ReadRecord> | undefined): boolean {
    if (delivery !== undefined) this.#pending.push(new TransformRecord(this.#shared, delivery));
    return delivery !== undefined;
  }

  #dropCancelled(): void {
    const cancelled = this.#pending.filter(({ isCancelled }) => isCancelled);
    this.#pending = this.#pending.filter(({ isCancelled }) => !isCancelled);
    for (const record of cancelled) record.abandon();
  }

  /** Gives up the uncommitted records, which are then delivered again. */
  #rewind(): void {
    if (this.#pending.length === 0) return;
    for (const record of this.#pending.splice(0)) record.abandon();
    this.#pipeline.rewind();
  }

  /** Returns the next record only if it has been fetched already. */
  async #nextIfReady(): Promise<Delivery<ReadRecord> | undefined> {
    const { source } = this.#pipeline;
    const timer = this.#context.runtime.clock.after(0, () => source.interrupt());
    try {
      return await source.nextRecord();
    } finally {
      timer.cancel();
      source.clearInterrupt();
    }
  }
}

/** Whether a transaction that failed with this error may have committed. */
export function isInDoubt(error: unknown): boolean {
  return (
    error instanceof HighwaterError && error.code === 'OUTCOME_UNKNOWN' && error.mayHaveBeenApplied
  );
}

function isTransient(error: unknown): error is HighwaterError {
  return (
    error instanceof HighwaterError &&
    !isInDoubt(error) &&
    (error.retriable || transientCodes.has(error.code))
  );
}
