/** The options that `Consumer.run` and `Consumer.transform` share, and their validation. */
import { isTopicName, topicNameExpected } from '../../proto/metadata/topic-name.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { type DeadLetterTopic, deadLetterNameOf } from '../typed/topic.ts';
import {
  formatValue,
  type InMs,
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
  withDurations,
} from '../validation.ts';

/** The options that {@link Consumer.run} and {@link Consumer.transform} share. */
export interface RunOptions {
  /**
   * `byKey` is the number of handlers that may run at once, capped at 10,000. Records with the same
   * key are still handled in order. Handlers run at most 20,000 offsets ahead of a partition's
   * oldest unfinished record. A number means the same as `{ byKey: number }`.
   * @defaultValue one record at a time
   */
  readonly concurrency?: number | { readonly byKey: number };
  /**
   * Retries a failed handler, unless its error has `retriable: false`, like {@link NonRetriableError}.
   * @defaultValue no retries
   */
  readonly retry?: RetryOptions;
  /**
   * An existing topic that gets a copy of each record that has failed its last attempt, after which
   * the run continues. Headers prefixed `highwater.dead-letter.` describe its origin and the error.
   * @defaultValue the record's error ends the run
   */
  readonly deadLetter?: DeadLetterTopic;
}

/** Options for {@link Consumer.run}. */
export interface BatchRunOptions<Batch = number | BatchOptions | undefined> extends RunOptions {
  /**
   * Passes the handler a list of records. A number means the same as `{ maxRecords: number }`.
   *
   * A failed batch is retried whole. With `deadLetter`, it is then halved until the failing records
   * are alone, and only those become dead letters.
   * @defaultValue the handler gets one record
   */
  readonly batch?: Batch;
}

/** When {@link Consumer.run} passes a batch to its handler. `maxPrefetchBytes` also limits its size. */
export interface BatchOptions {
  /**
   * The most records in a batch, capped at 10,000.
   * @defaultValue 500
   */
  readonly maxRecords?: number;
  /**
   * How long a record may wait for its batch to fill. With 0, a batch has the records that have
   * already arrived, so batches grow with the load.
   * @defaultValue 0
   */
  readonly maxWaitMs?: Duration;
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
   * The delay before the first retry.
   * @defaultValue 100
   */
  readonly initialDelayMs?: Duration;
  /**
   * The longest delay.
   * @defaultValue 30000, or `initialDelayMs` if that is longer
   */
  readonly maxDelayMs?: Duration;
}

export const runOptionNames = { concurrency: true, retry: true, deadLetter: true };
const maxConcurrency = 10_000;
/** Half of the look-ahead limit, so that one batch can fill while another is handled. */
const maxBatchRecords = 10_000;

/** Validates the options and applies the defaults. Without `batch`, each batch has one record. */
export function batchSettings(batch: number | BatchOptions = 1): InMs<Required<BatchOptions>> {
  const options = typeof batch === 'number' ? { maxRecords: batch } : batch;
  if (typeof options !== 'object' || options === null)
    throw invalidRequest(
      `batch ${formatValue(batch)}: expected a number of records, or { maxRecords, maxWaitMs }`,
    );
  const { maxRecords = 500, maxWaitMs = 0 } = withDurations<BatchOptions>(options);
  rejectUnknownOptions<BatchOptions>(options, { maxRecords, maxWaitMs }, 'batch');
  return {
    maxRecords: Math.min(maxBatchRecords, validateCount(maxRecords, 1, 'batch.maxRecords')),
    maxWaitMs: validateCount(maxWaitMs, 0, 'batch.maxWaitMs'),
  };
}

export function concurrencyOf({ concurrency = { byKey: 1 } }: RunOptions): number {
  if (typeof concurrency === 'number')
    return Math.min(maxConcurrency, validateCount(concurrency, 1, 'concurrency'));
  const { byKey = 1 } = validateOptions<{ byKey?: number }>(concurrency, 'concurrency');
  rejectUnknownOptions(concurrency, { byKey }, 'concurrency');
  return Math.min(maxConcurrency, validateCount(byKey, 1, 'concurrency.byKey'));
}

export function deadLetterTopicOf({ deadLetter }: RunOptions): string | undefined {
  if (deadLetter === undefined) return undefined;
  const topic = deadLetterNameOf(deadLetter);
  if (!isTopicName(topic))
    throw invalidRequest(`deadLetter ${formatValue(topic)}: expected ${topicNameExpected}`);
  return topic;
}

/** Validates the options and applies the defaults. */
export function retrySettings(
  options: RetryOptions = { retries: 0 },
): InMs<Required<RetryOptions>> {
  const {
    retries = 5,
    initialDelayMs = 100,
    maxDelayMs = Math.max(30_000, initialDelayMs),
  } = withDurations(validateOptions(options, 'retry'));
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
