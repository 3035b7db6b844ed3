/**
 * Implements `Consumer.run`: feeds records to the handler lanes, retries failures and writes dead
 * letters.
 */

import { isTopicName, topicNameExpected } from '../../proto/metadata/topic-name.ts';
import {
  deadLetterHeaderPrefix,
  deadLetterKey,
  isDeadLetterHeader,
} from '../../proto/model/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientContext } from '../client-context.ts';
import { stallMs } from '../client-log.ts';
import { describeError, isRetriable } from '../errors.ts';
import { awaitTopic } from '../metadata/topic-lookup.ts';
import { Producer } from '../producer/producer.ts';
import type { ProducerRecord } from '../producer/producer-record.ts';
import type { ReadRecord } from '../reader/read-record.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
} from '../validation.ts';
import { untilAborted, waitForCallback } from '../waiting.ts';
import type { ConsumerPipeline } from './consumer-pipeline.ts';
import { HandlerLanes } from './handler-lanes.ts';
import type { Delivery } from './record-source.ts';

/**
 * Handles one record. The record counts as handled when the function returns or its promise
 * resolves. `close` waits for running handlers, and aborts `signal` only after `closeTimeoutMs`; to
 * stop sooner, watch your own shutdown signal.
 */
export type RecordHandler<Item = ReadRecord> = (
  record: Item,
  signal: AbortSignal,
) => Promise<void> | void;

/** Options for {@link Consumer.run}. */
export interface RunOptions {
  /**
   * `byKey` is the number of handlers that may run at once, capped at 10,000. Records with the same
   * key are still handled in order. Handlers run at most 20,000 offsets ahead of a partition's
   * oldest unfinished record.
   * @defaultValue one record at a time
   */
  readonly concurrency?: { readonly byKey: number };
  /**
   * Retries a failed handler, unless its error has `retriable: false`, like {@link NonRetriableError}.
   * @defaultValue no retries
   */
  readonly retry?: RetryOptions;
  /**
   * Sends a record that has failed its last attempt to a dead-letter topic, and continues.
   * @defaultValue the record's error ends the run
   */
  readonly deadLetter?: DeadLetterOptions;
}

/**
 * How {@link Consumer.run} retries a failed handler. The delay doubles with each retry, and jitter
 * shortens it by up to half.
 */
export interface RetryOptions {
  /**
   * How many times to retry after the first attempt. May be `Infinity`.
   * @defaultValue 5
   */
  readonly retries?: number;
  /**
   * The delay before the first retry, in milliseconds.
   * @defaultValue 100
   */
  readonly initialDelayMs?: number;
  /**
   * The longest delay, in milliseconds.
   * @defaultValue 30000, or `initialDelayMs` if that is longer
   */
  readonly maxDelayMs?: number;
}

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

const maxLanes = 10_000;

/** Starts delivering records to the handler. */
export function runHandlers(
  context: ClientContext,
  pipeline: ConsumerPipeline,
  handler: RecordHandler,
  options: RunOptions,
): Run {
  if (typeof handler !== 'function')
    throw invalidRequest(
      `run ${formatValue(handler)}: expected a function that handles one record`,
    );
  validateRunOptions(options);
  const concurrency = validateCount(options.concurrency?.byKey ?? 1, 1, 'concurrency.byKey');
  const retrying = new RetryingHandler(context, pipeline, handler, options);
  const { clock } = context.runtime;
  const { rebalanceTimeoutMs } = pipeline.settings;
  const handlesFailures = options.deadLetter !== undefined || options.retry !== undefined;
  let failed: { readonly error: unknown } | undefined;
  const lanes = new HandlerLanes({
    lanes: Math.min(maxLanes, concurrency),
    maxQueuedBytes: pipeline.settings.maxPrefetchBytes,
    guard: pipeline.source.guard,
    handle: (delivery, isCancelled) => retrying.handle(delivery, isCancelled),
    onRequeued: () => retrying.endPauses(),
    onFailure: (error, delivery) => {
      // Interrupting after this run has already failed could stop the next run instead.
      if (failed !== undefined || (handlesFailures && isSuperseded(delivery))) return;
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
      if (options.deadLetter !== undefined) await retrying.checkTopic(options.deadLetter);
      for (;;) {
        const delivery = await pipeline.source.nextRecord();
        if (delivery === undefined) break;
        await lanes.push(delivery);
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
    throw failed.error;
  };
  return {
    isConcurrent: concurrency > 1,
    inHandler: () => lanes.inHandler(),
    ended: run(),
    stop: () => lanes.stop(),
  };
}

/** Validates up front, or a mistake would surface only when the first record fails. */
function validateRunOptions(options: RunOptions): void {
  rejectUnknownOptions(
    validateOptions(options, 'run'),
    { concurrency: true, retry: true, deadLetter: true },
    'run',
  );
  const { concurrency, deadLetter } = options;
  if (concurrency !== undefined)
    rejectUnknownOptions(
      validateOptions(concurrency, 'concurrency'),
      { byKey: true },
      'concurrency',
    );
  if (deadLetter === undefined) return;
  const { topic } = validateOptions(deadLetter, 'deadLetter');
  rejectUnknownOptions(deadLetter, { topic: true }, 'deadLetter');
  if (typeof topic === 'object')
    throw invalidRequest('deadLetter.topic: expected a string; for a typed topic, pass its name');
  if (typeof topic !== 'string' || !isTopicName(topic))
    throw invalidRequest(`deadLetter.topic ${formatValue(topic)}: expected ${topicNameExpected}`);
}

/** Validates the options and applies the defaults. */
function retrySettings(options: RetryOptions = { retries: 0 }): Required<RetryOptions> {
  const {
    retries = 5,
    initialDelayMs = 100,
    maxDelayMs = Math.max(30_000, initialDelayMs),
  } = validateOptions(options, 'retry');
  const settings = { retries, initialDelayMs, maxDelayMs };
  rejectUnknownOptions(options, settings, 'retry');
  if (retries !== Number.POSITIVE_INFINITY) validateCount(retries, 0, 'retry.retries');
  validateCount(initialDelayMs, 1, 'retry.initialDelayMs');
  validateCount(maxDelayMs, 1, 'retry.maxDelayMs');
  if (options.initialDelayMs !== undefined && maxDelayMs < initialDelayMs)
    throw invalidRequest(
      `retry.maxDelayMs ${maxDelayMs}: expected at least initialDelayMs (${initialDelayMs})`,
    );
  return settings;
}

/** True if the record's partition was revoked or moved after the delivery. */
function isSuperseded({ owned, tracker }: Delivery<ReadRecord>): boolean {
  return owned.isClosed || owned.tracker !== tracker;
}

/** Calls the handler with retries, and sends records that keep failing to the dead-letter topic. */
class RetryingHandler {
  readonly #context: ClientContext;
  readonly #pipeline: ConsumerPipeline;
  readonly #handler: RecordHandler;
  readonly #retry: Required<RetryOptions>;
  readonly #deadLetter: DeadLetterOptions | undefined;
  /** Retry delays in progress: each one's cancellation check, and the function that ends it. */
  readonly #pauses = new Map<() => boolean, () => void>();
  #producer: Producer | undefined;

  constructor(
    context: ClientContext,
    pipeline: ConsumerPipeline,
    handler: RecordHandler,
    { retry, deadLetter }: RunOptions,
  ) {
    this.#context = context;
    this.#pipeline = pipeline;
    this.#handler = handler;
    this.#retry = retrySettings(retry);
    this.#deadLetter = deadLetter;
  }

  /** Fails if the dead-letter topic is missing, which would otherwise show only at the first failure. */
  async checkTopic({ topic }: DeadLetterOptions): Promise<void> {
    try {
      await awaitTopic(this.#context, topic, { signal: this.#pipeline.signal });
    } catch (caught) {
      if (this.#pipeline.source.isFinished) return;
      const { code, message } = HighwaterError.from(caught);
      const problem =
        code === 'UNKNOWN_TOPIC'
          ? 'does not exist; create it before calling run'
          : `could not be checked: ${message}`;
      throw new HighwaterError(code, `deadLetter.topic "${topic}" ${problem}`, {
        cause: caught,
        details: { topic },
      });
    }
  }

  async handle({ item }: Delivery<ReadRecord>, isCancelled: () => boolean): Promise<void> {
    const { signal, source } = this.#pipeline;
    const { counters, runtime } = this.#context;
    const { retries, initialDelayMs: minMs, maxDelayMs: maxMs } = this.#retry;
    // A failure during shutdown may only mean that the handler's dependencies are closing, and a
    // revoked record may already be handled elsewhere. Leave both to the next owner.
    const shouldStop = (): boolean => source.isFinished || isCancelled();
    let firstFailureMs: number | undefined;
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#handler(item, signal);
        counters.recordsHandled++;
        return;
      } catch (error) {
        if (shouldStop()) throw error;
        if (attempt > retries || !isRetriable(error)) return this.#giveUp(item, error);
        firstFailureMs ??= runtime.clock.now();
        const delayMs = backoffDelayMs(runtime.random, attempt, { minMs, maxMs, jitter: 'equal' });
        this.#logRetry(item, error, attempt, runtime.clock.now() + delayMs - firstFailureMs);
        await this.#pause(delayMs, shouldStop);
        if (shouldStop()) throw error;
        counters.handlerRetries++;
      }
    }
  }

  /** `waitMs` is the time from the record's first failure to its next attempt. */
  #logRetry(
    { topic, partition, offset }: ReadRecord,
    err: unknown,
    attempt: number,
    waitMs: number,
  ): void {
    const { log } = this.#context;
    const { group } = this.#pipeline.settings;
    const fields = { group, topic, partition, offset: Number(offset), attempt, err };
    const message = `Retrying offset ${offset} of ${topic}/${partition} in group "${group}": attempt ${attempt} failed with ${describeError(err)}`;
    log.debug(message, fields);
    if (waitMs >= stallMs) log.warnPeriodically('HIGHWATER_HANDLER_FAILING', message, fields);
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
   * handled only after its copy is acknowledged with acks=all. A record from the dead-letter topic
   * itself is not copied, which would loop forever.
   */
  async #giveUp(record: ReadRecord, error: unknown): Promise<void> {
    if (this.#deadLetter === undefined) throw error;
    const { topic } = this.#deadLetter;
    const { settings } = this.#pipeline;
    if (record.topic !== topic) await this.#copy(record, error, topic);
    const { topic: from, partition, offset } = record;
    settings.onEvent({ kind: 'dead-letter', topic: from, partition, offset, error });
  }

  async #copy(record: ReadRecord, error: unknown, topic: string): Promise<void> {
    const { settings } = this.#pipeline;
    this.#producer ??= new Producer(this.#context, { acks: 'all' }, () => undefined);
    try {
      await sendFirstThatFits(
        this.#producer,
        buildDeadLetters(record, error, { topic, group: settings.group }),
      );
      this.#context.counters.deadLetters++;
    } catch (caught) {
      throw new HighwaterError(
        HighwaterError.from(caught).code,
        `could not write to dead-letter topic "${topic}"; the record had failed with ${describeError(error)}`,
        {
          cause: caught,
          details: { topic },
        },
      );
    }
  }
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

/** Where {@link Consumer.run} sends records that have failed their last attempt. */
export interface DeadLetterOptions {
  /**
   * An existing topic that receives a copy of each failed record. Headers prefixed
   * `highwater.dead-letter.` describe its origin and the error.
   */
  readonly topic: string;
}

/** Longer messages and stack traces are truncated. */
const maxErrorLength = 4_096;
/** The message length in the brief variant, which omits the stack trace. */
const maxBriefErrorLength = 100;

/**
 * Builds dead-letter copies of a record with full, brief and no error headers. They are tried in
 * that order, because the record alone may almost fill the topic's size limit.
 *
 * The original timestamp moves to a header, or retention could delete an old record immediately.
 * Dead-letter headers from an earlier failure are dropped.
 */
function buildDeadLetters(
  record: ReadRecord,
  error: unknown,
  { topic, group }: { readonly topic: string; readonly group: string },
): readonly ProducerRecord[] {
  const text = describeError(error);
  const origin = {
    group,
    topic: record.topic,
    partition: String(record.partition),
    offset: String(record.offset),
    timestamp: String(record.timestamp),
  };
  const stack = error instanceof Error ? (error.stack ?? '') : '';
  const full = {
    ...origin,
    error: text.slice(0, maxErrorLength),
    stack: stack.slice(0, maxErrorLength),
  };
  const brief = { ...origin, error: text.slice(0, maxBriefErrorLength) };
  const kept = record.headers.filter((header) => !isDeadLetterHeader(header));
  const copies = [full, brief, {}].map((details) => ({
    topic,
    key: record.key,
    value: record.value,
    headers: [...kept, ...Object.entries<string>(details).map(prefixHeader)],
  }));
  if (record.key !== null) return copies;
  // A compacted topic refuses a copy without a key.
  const key = deadLetterKey(record.topic, record.partition, record.offset);
  return [...copies, ...copies.map((copy) => ({ ...copy, key }))];
}

function prefixHeader([name, value]: readonly [string, string]): [string, string] {
  return [`${deadLetterHeaderPrefix}${name}`, value];
}
