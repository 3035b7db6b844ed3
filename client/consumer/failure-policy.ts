/** Decides what becomes of a record whose handler has failed: a retry, a dead letter or the end of the run. */
import {
  deadLetterHeaderPrefix,
  deadLetterKey,
  isCopiedHeader,
} from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import { stallMs } from '../client-log.ts';
import type { ClientContext } from '../context/client-context.ts';
import { awaitTopic } from '../context/topic-lookup.ts';
import { describeError, describeStack, isRetriable } from '../errors.ts';
import type { ProducerRecord } from '../records/producer-record.ts';
import type { ReadRecord } from '../records/read-record.ts';
import type { ConsumerPipeline } from './consumer-pipeline.ts';
import { deadLetterTopicOf, type RunOptions, retrySettings } from './run-options.ts';

/** The latest failure of a record. */
export interface HandlerFailure {
  readonly error: unknown;
  /** Counts from 1. */
  readonly attempt: number;
  readonly firstFailureMs: number;
}

export class FailurePolicy {
  /** Whether the application asked for retries or dead letters. */
  readonly handlesFailures: boolean;
  readonly #context: ClientContext;
  readonly #pipeline: ConsumerPipeline;
  readonly #retry: ReturnType<typeof retrySettings>;
  readonly #topic: string | undefined;

  constructor(context: ClientContext, pipeline: ConsumerPipeline, options: RunOptions) {
    this.handlesFailures = options.deadLetter !== undefined || options.retry !== undefined;
    this.#context = context;
    this.#pipeline = pipeline;
    this.#topic = deadLetterTopicOf(options);
    this.#retry = retrySettings(options.retry);
  }

  get hasDeadLetters(): boolean {
    return this.#topic !== undefined;
  }

  /** Fails if the dead-letter topic is missing, which would otherwise show only at the first failure. */
  async checkTopic(method: 'run' | 'transform'): Promise<void> {
    const topic = this.#topic;
    if (topic === undefined) return;
    try {
      await awaitTopic(this.#context, topic, { signal: this.#pipeline.signal });
    } catch (caught) {
      if (this.#pipeline.source.isFinished) return;
      const { code, message } = HighwaterError.from(caught);
      const problem =
        code === 'UNKNOWN_TOPIC'
          ? `does not exist; create it before calling ${method}`
          : `could not be checked: ${message}`;
      throw new HighwaterError(code, `dead-letter topic "${topic}" ${problem}`, {
        cause: caught,
        details: { topic },
      });
    }
  }

  /**
   * Logs the retry and returns its delay, or returns undefined if the record gets no more attempts.
   * `count` is the size of the batch that starts with the record.
   */
  scheduleRetry(
    record: ReadRecord,
    { error, attempt, firstFailureMs }: HandlerFailure,
    count = 1,
  ): number | undefined {
    const { retries, initialDelayMs: minMs, maxDelayMs: maxMs } = this.#retry;
    if (attempt > retries || !isRetriable(error)) return undefined;
    const { clock, random } = this.#context.runtime;
    const delayMs = backoffDelayMs(random, attempt, { minMs, maxMs, jitter: 'equal' });
    this.#logRetry(record, error, attempt, clock.now() + delayMs - firstFailureMs, count);
    return delayMs;
  }

  /**
   * Returns the copies to try in order, or undefined without a dead-letter topic. A record from that
   * topic itself has no copy, which would loop forever.
   */
  deadLettersFor(record: ReadRecord, error: unknown): readonly ProducerRecord[] | undefined {
    const topic = this.#topic;
    if (topic === undefined) return undefined;
    const { group } = this.#pipeline.settings;
    return record.topic === topic ? [] : buildDeadLetters(record, error, { topic, group });
  }

  /** Call once the dead letter is durable. */
  reportDeadLetter({ topic, partition, offset }: ReadRecord, error: unknown): void {
    if (topic !== this.#topic) this.#context.counters.deadLetters++;
    this.#pipeline.settings.onEvent({ kind: 'dead-letter', topic, partition, offset, error });
  }

  /** The error for a record that has no dead-letter topic to go to. */
  fatalError(record: ReadRecord, cause: unknown, count = 1): HighwaterError {
    const { topic, partition, offset } = record;
    const { group } = this.#pipeline.settings;
    return new HighwaterError(
      cause instanceof HighwaterError ? cause.code : 'HANDLER_FAILED',
      `group "${group}" stopped at ${describePlace(record, count)}, which failed with ${describeError(cause)}; to continue past such records, set deadLetter`,
      {
        cause,
        details: { group, topic, partition, offset: String(offset) },
        outcome: 'not-written',
      },
    );
  }

  /** The error for a record that failed with `error`, and whose dead letter failed with `cause`. */
  deadLetterError(record: ReadRecord, error: unknown, cause: unknown): HighwaterError {
    const topic = this.#topic ?? '';
    return new HighwaterError(
      HighwaterError.from(cause).code,
      `could not write to dead-letter topic "${topic}"; the record had failed with ${describeError(error)} (offset ${record.offset} of ${record.topic}/${record.partition})`,
      { cause, details: { topic } },
    );
  }

  /** `waitMs` is the time from the record's first failure to its next attempt. */
  #logRetry(
    record: ReadRecord,
    err: unknown,
    attempt: number,
    waitMs: number,
    count: number,
  ): void {
    const { topic, partition, offset } = record;
    const { log } = this.#context;
    const { group } = this.#pipeline.settings;
    const fields = { group, topic, partition, offset: Number(offset), attempt, err };
    const message = `Retrying ${describePlace(record, count)} in group "${group}": attempt ${attempt} failed with ${describeError(err)}`;
    log.debug(message, fields);
    if (waitMs >= stallMs) log.warnPeriodically('HIGHWATER_HANDLER_FAILING', message, fields);
  }
}

function describePlace({ topic, partition, offset }: ReadRecord, count: number): string {
  const place = `offset ${offset} of ${topic}/${partition}`;
  return count === 1 ? place : `a batch of ${count} records from ${place}`;
}

/** Longer messages are truncated. */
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
  const full = {
    ...origin,
    error: text.slice(0, maxErrorLength),
    stack: describeStack(error),
  };
  const brief = { ...origin, error: text.slice(0, maxBriefErrorLength) };
  const kept = record.headers.filter(isCopiedHeader);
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
