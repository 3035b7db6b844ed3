/**
 * Implements `Consumer.run`: feeds records to the handler lanes, retries failures and writes dead
 * letters.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientContext } from '../context/client-context.ts';
import { Producer } from '../producer/producer.ts';
import type { ProducerRecord } from '../records/producer-record.ts';
import type { ReadRecord } from '../records/read-record.ts';
import { rejectUnknownOptions } from '../validation.ts';
import { untilAborted, waitForCallback } from '../waiting.ts';
import type { ConsumerPipeline } from './consumer-pipeline.ts';
import { FailurePolicy } from './failure-policy.ts';
import { type HandlerBatch, HandlerLanes, type RecordDelivery } from './handler-lanes.ts';
import { isSuperseded } from './record-source.ts';
import {
  type BatchRunOptions,
  batchSettings,
  concurrencyOf,
  runOptionNames,
} from './run-options.ts';

/**
 * Handles one record. The record counts as handled when the function returns or its promise
 * resolves. `close` waits for running handlers, and aborts `signal` only after `closeTimeoutMs`; to
 * stop sooner, watch your own shutdown signal.
 */
export type RecordHandler<Item = ReadRecord> = (record: Item, signal: AbortSignal) => unknown;

/**
 * Handles one or more records, which may be from several partitions. They all count as handled when
 * the function returns or its promise resolves. `signal` is as for a {@link RecordHandler}.
 */
export type BatchHandler<Item = ReadRecord> = (records: Item[], signal: AbortSignal) => unknown;

export interface Run {
  /** Records may finish out of order. */
  readonly isConcurrent: boolean;
  /** The records in handlers. After the run has ended, those that it stopped waiting for. */
  inHandler(): readonly ReadRecord[];
  /** Resolves when the consumer closes. Rejects with the error that ended the run. */
  readonly ended: Promise<void>;
  /** Starts no more handlers, and resolves when the running ones have finished. */
  stop(): Promise<void>;
}

/** Starts delivering records to the handler: one at a time, unless `options` has `batch`. */
export function runHandlers(
  context: ClientContext,
  pipeline: ConsumerPipeline,
  handler: BatchHandler,
  options: BatchRunOptions,
): Run {
  rejectUnknownOptions(options, { ...runOptionNames, batch: true }, 'run');
  const concurrency = concurrencyOf(options);
  const policy = new FailurePolicy(context, pipeline, options);
  const retrying = new RetryingHandler(context, pipeline, handler, policy);
  const { clock } = context.runtime;
  const { rebalanceTimeoutMs } = pipeline.settings;
  const { handlesFailures } = policy;
  let failed: { readonly error: unknown } | undefined;
  const lanes = new HandlerLanes({
    lanes: concurrency,
    clock,
    ...batchSettings(options.batch),
    maxQueuedBytes: pipeline.settings.maxPrefetchBytes,
    guard: pipeline.source.guard,
    handle: (batch, isCancelled) => retrying.handle(batch, isCancelled),
    onRequeued: () => retrying.endPauses(),
    onFailure: (error, deliveries) => {
      // Interrupting after this run has already failed could stop the next run instead.
      if (failed !== undefined || (handlesFailures && deliveries.every(isSuperseded))) return;
      // A handler aborted by `close` does not fail the run. Its record stays uncommitted.
      const isShuttingDown =
        pipeline.signal.aborted || (handlesFailures && pipeline.source.isFinished);
      if (!isShuttingDown) failed = { error };
      pipeline.source.interrupt();
      void lanes.stop();
    },
  });
  const run = async (): Promise<void> => {
    pipeline.setLanes(lanes);
    try {
      if (options.deadLetter !== undefined) await policy.checkTopic('run');
      for (;;) {
        const delivery = await pipeline.source.nextRecord();
        if (delivery === undefined) break;
        await lanes.push(delivery);
        const pulling = lanes.pullFrom(pipeline.source);
        if (pulling !== undefined) await pulling;
        if (failed !== undefined) break;
      }
    } catch (error) {
      failed ??= { error };
    } finally {
      // Stop waiting for handlers once the consumer is closed, or when they delay reporting a
      // failure.
      const timeouts =
        failed === undefined ? [] : [sleep(clock, rebalanceTimeoutMs, pipeline.signal)];
      await untilAborted(Promise.race([lanes.stop(), ...timeouts]), pipeline.signal);
      await pipeline.commitInBackground();
      await retrying.close();
      pipeline.setLanes(undefined);
    }
    if (failed === undefined) return;
    pipeline.source.clearInterrupt();
    pipeline.rewind();
    await untilAborted(pipeline.commitMissingStarts(), pipeline.signal);
    throw failed.error;
  };
  return {
    isConcurrent: concurrency > 1,
    inHandler: () => lanes.inHandler(),
    ended: run(),
    stop: () => lanes.stop(),
  };
}

/**
 * Calls the handler with retries, and sends records that keep failing to the dead-letter topic.
 *
 * Invariant: a record becomes a dead letter only after it has failed all of its attempts alone. A
 * batch that keeps failing is halved until the cause is alone, and those halves get one attempt each.
 */
class RetryingHandler {
  readonly #context: ClientContext;
  readonly #pipeline: ConsumerPipeline;
  readonly #handler: BatchHandler;
  readonly #policy: FailurePolicy;
  /** Retry delays in progress: each one's cancellation check, and the function that ends it. */
  readonly #pauses = new Map<() => boolean, () => void>();
  #producer: Producer | undefined;

  constructor(
    context: ClientContext,
    pipeline: ConsumerPipeline,
    handler: BatchHandler,
    policy: FailurePolicy,
  ) {
    this.#context = context;
    this.#pipeline = pipeline;
    this.#handler = handler;
    this.#policy = policy;
  }

  async handle(
    { deliveries, isHalf = false }: HandlerBatch,
    isCancelled: (delivery: RecordDelivery) => boolean,
  ): Promise<readonly HandlerBatch[] | void> {
    const { signal, source } = this.#pipeline;
    const { counters, runtime } = this.#context;
    const { item } = deliveries[0] as RecordDelivery;
    const count = deliveries.length;
    // A failure during shutdown may only mean that the handler's dependencies are closing, and a
    // revoked record may already be handled elsewhere. Leave both to the next owner.
    const shouldStop = (): boolean => source.isFinished || deliveries.some(isCancelled);
    let firstFailureMs: number | undefined;
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#handler(deliveries.map(itemOf), signal);
        counters.recordsHandled += count;
        return;
      } catch (error) {
        if (!shouldStop()) {
          if (isHalf && count > 1) return halve(deliveries);
          firstFailureMs ??= runtime.clock.now();
          const delayMs = this.#policy.scheduleRetry(
            item,
            { error, attempt, firstFailureMs },
            count,
          );
          if (delayMs === undefined && count > 1 && this.#policy.hasDeadLetters)
            return halve(deliveries);
          if (delayMs === undefined) return this.#giveUp(item, error, count);
          await this.#pause(delayMs, shouldStop);
        }
        if (shouldStop()) {
          if (source.isFinished || !this.#policy.handlesFailures) throw error;
          // The lane drops the cancelled records, and the others start again.
          return [{ deliveries, isHalf }];
        }
        counters.handlerRetries++;
      }
    }
  }

  /** Ends the delays of cancelled retries, so that they do not hold up a close or rebalance. */
  endPauses(): void {
    for (const [shouldStop, end] of this.#pauses) if (shouldStop()) end();
  }

  async #pause(ms: number, shouldStop: () => boolean): Promise<void> {
    const { clock } = this.#context.runtime;
    const waitOptions = { clock, deadlineMs: clock.now() + ms, signal: this.#pipeline.signal };
    await waitForCallback(waitOptions, (end) => {
      this.#pauses.set(shouldStop, end);
      return () => this.#pauses.delete(shouldStop);
    });
  }

  /** Once the consumer is closed, pending dead letters are abandoned. */
  async close(): Promise<void> {
    await this.#producer?.close(this.#pipeline.signal.aborted ? { timeoutMs: 0 } : {});
  }

  /**
   * Sends the record to the dead-letter topic, or rethrows if there is none. The record counts as
   * handled only after its copy is acknowledged with acks=all.
   */
  async #giveUp(record: ReadRecord, error: unknown, count: number): Promise<void> {
    const copies = this.#policy.deadLettersFor(record, error);
    if (copies === undefined) {
      // The run rejects with the handler's own error, which does not name the record.
      this.#context.log.warn(
        'HIGHWATER_HANDLER_FAILED',
        this.#policy.fatalError(record, error, count).message,
      );
      throw error;
    }
    this.#producer ??= new Producer(this.#context, { acks: 'all' }, () => undefined);
    await sendFirstThatFits(this.#producer, copies).catch((caught: unknown) => {
      throw this.#policy.deadLetterError(record, error, caught);
    });
    this.#policy.reportDeadLetter(record, error);
  }
}

function itemOf({ item }: RecordDelivery): ReadRecord {
  return item;
}

function halve(deliveries: readonly RecordDelivery[]): HandlerBatch[] {
  const middle = deliveries.length >> 1;
  return [deliveries.slice(0, middle), deliveries.slice(middle)].map((half) => ({
    deliveries: half,
    isHalf: true,
  }));
}

async function sendFirstThatFits(
  producer: Producer,
  [copy, ...shorter]: readonly ProducerRecord[],
): Promise<void> {
  if (copy === undefined) return;
  try {
    await producer.send(copy);
  } catch (caught) {
    const { code } = HighwaterError.from(caught);
    const isRefused = code === 'RECORD_TOO_LARGE' || code === 'INVALID_RECORD';
    if (!isRefused || shorter.length === 0) throw caught;
    await sendFirstThatFits(producer, shorter);
  }
}
