/**
 * The exactly-once loop behind `Consumer.transform`. Each transaction covers the records that are
 * ready, so it is short when the input is quiet and large under load.
 *
 * A record stays in flight until its transaction ends. A rebalance therefore waits for the commit,
 * and an abort rewinds to the last committed record.
 */

import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import { leaderEpoch, offsetAfter } from '../../proto/model/offset.ts';
import type { Duration } from '../../proto/model/units.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientContext } from '../client-context.ts';
import { Producer } from '../producer/producer.ts';
import type { Transaction } from '../producer/transaction.ts';
import type { ReadRecord } from '../reader/read-record.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
  withDurations,
} from '../validation.ts';
import type { ConsumerPipeline } from './consumer-pipeline.ts';
import type { Delivery } from './record-source.ts';

/** Handles one record within a transaction. It runs again for that record if the transaction aborts. */
export type TransformHandler<Item = ReadRecord> = (
  record: Item,
  transaction: Transaction,
) => unknown;

/** Options for {@link Consumer.transform}. */
export interface TransformOptions {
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
  readonly #handler: TransformHandler;
  readonly #producer: Producer;
  readonly #ownsProducer: boolean;
  readonly #maxRecords: number;
  readonly #commitIntervalMs: number;

  constructor(
    context: ClientContext,
    pipeline: ConsumerPipeline,
    handler: TransformHandler,
    options: TransformOptions,
  ) {
    rejectUnknownOptions(
      validateOptions(options, 'transform'),
      { producer: true, maxRecords: true, commitIntervalMs: true },
      'transform',
    );
    const { producer, maxRecords = 1_000, commitIntervalMs = 100 } = withDurations(options);
    if (producer !== undefined && !(producer instanceof Producer))
      throw invalidRequest('transform: producer must be a result of client.producer()');
    this.#context = context;
    this.#pipeline = pipeline;
    this.#handler = handler;
    this.#maxRecords = validateCount(maxRecords, 1, 'maxRecords');
    this.#commitIntervalMs = validateCount(commitIntervalMs, 0, 'commitIntervalMs');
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
      await this.#loop();
    } finally {
      signal.removeEventListener('abort', closeProducer);
      closeProducer();
    }
  }

  async #loop(): Promise<void> {
    const { source, signal, settings } = this.#pipeline;
    const { runtime, log } = this.#context;
    const delays = new Backoff(backoff, runtime.random);
    while (!source.isFinished) {
      try {
        // An empty transaction only aborts an earlier one that was left open. Its pending offsets
        // would keep the consumer from starting.
        await this.#producer.transaction(() => undefined);
        const first = await source.nextRecord();
        if (first === undefined) return;
        await this.#transact(first);
        delays.reset();
      } catch (caught) {
        if (signal.aborted && !isInDoubt(caught)) return;
        if (!isTransient(caught)) throw caught;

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

  async #transact(first: Delivery<ReadRecord>): Promise<void> {
    const { clock } = this.#context.runtime;
    const deliveries = [first];
    try {
      await this.#producer.transaction(async (transaction) => {
        const commitAtMs = clock.now() + this.#commitIntervalMs;
        for (const { item, owned, offset } of deliveries) {
          const upTo = {
            offset: offsetAfter(offset, 1),
            leaderEpoch: leaderEpoch(Math.max(0, item.leaderEpoch)),
          };
          this.#pipeline.committer.stage(transaction, owned, upTo);
          await this.#handler(item, transaction);
          if (deliveries.length >= this.#maxRecords || clock.now() >= commitAtMs) return;
          const next = this.#pipeline.source.pollRecord() ?? (await this.#nextIfReady());
          if (next !== undefined) deliveries.push(next);
        }
      });
    } catch (caught) {
      for (const { owned, tracker, offset } of deliveries) owned.abandon(tracker, offset);
      this.#pipeline.rewind();
      throw caught;
    }
    for (const { owned, tracker, offset } of deliveries) owned.finish(tracker, offset);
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
