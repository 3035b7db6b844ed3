/** Jobs: the records of a queue, as the application sees them. */

import type { TransactionRef } from '../../proto/generated/highwater/v1/common.ts';
import { maxReasonLength } from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { readTopicSettings } from '../../proto/model/settings/topic-settings.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { describeError, describeStack } from '../errors.ts';
import type { ReadRecord } from '../records/read-record.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  toMs,
  validateOptions,
} from '../validation.ts';
import type { Acquisition } from './acquisition.ts';
import { describeJob, type WorkerContext } from './worker-context.ts';

/** A record from a queue, with the methods that settle it. */
export type Job<Item = ReadRecord> = Item & JobControls;

/**
 * What a {@link Job} adds to its record. Call one of `ack`, `retry`, `postpone` and `reject`, once.
 * Each resolves when its effect is replicated. It fails with `RECORD_NOT_ACQUIRED` if the worker no
 * longer holds the job, as after its lock expired, or with `RECORD_FINISHED` if it is already finished.
 */
export interface JobControls {
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** The queue's delivery limit. The job is dead if that attempt fails. */
  readonly maxAttempts: number;
  /** Aborts when the worker loses the job, which another worker may then receive. */
  readonly signal: AbortSignal;
  /** Finishes the job. Once this resolves, the queue never delivers it again. */
  ack(): Promise<void>;
  /**
   * Fails this attempt. The job is delivered again later, or is dead if it has no attempts left.
   * @throws `DELAY_TOO_LONG` if retention would delete the job before `afterMs`. It is then still unsettled.
   */
  retry(options?: JobRetryOptions): Promise<void>;
  /**
   * Gives the job back for later, without using an attempt. With key order, it holds back its key.
   * @throws `DELAY_TOO_LONG` if retention would delete the job first. It is then still unsettled.
   */
  postpone(delay: Duration): Promise<void>;
  /**
   * Makes the job dead, whatever attempts it has left.
   * @param reason - A text or an error, for the dead letter.
   */
  reject(reason?: unknown): Promise<void>;
}

/** Options for {@link JobControls.retry}. */
export interface JobRetryOptions {
  /**
   * How long to wait before the next attempt.
   * @defaultValue the queue's backoff
   */
  readonly afterMs?: Duration;
  /** A text or an error, for the dead letter if this was the last attempt. */
  readonly reason?: unknown;
}

const acquisitions = new WeakMap<JobControls, Acquisition>();
/** The acquisitions whose job was passed to `Transaction.ack`. */
const staged = new WeakSet<Acquisition>();

/** Turns a raw or decoded record into a job. */
export function createJob<Item extends object>(
  context: WorkerContext,
  record: Item,
  acquisition: Acquisition,
): Job<Item> {
  const checkedMs = (delay: Duration, label: string): number => {
    const delayMs = toDelayMs(delay, label);
    checkRetention(context, acquisition.received.record, delayMs);
    return delayMs;
  };
  const controls: JobControls = {
    attempt: acquisition.received.attempt,
    maxAttempts: acquisition.received.maxAttempts,
    signal: acquisition.signal,
    ack: () => acquisition.settle({ type: 'accept' }),
    reject: (reason) => acquisition.settle({ type: 'reject', ...causeOf(reason) }),
    async retry(options = {}) {
      const { afterMs, reason } = validateOptions(options, 'retry');
      rejectUnknownOptions(options, { afterMs, reason }, 'retry');
      const delayMs = afterMs === undefined ? undefined : checkedMs(afterMs, 'afterMs');
      // The caller cannot tell how far a failed transaction got. The broker retries what reached it.
      if (acquisition.verdict?.transaction !== undefined) return;
      await acquisition.settle({ type: 'release', delayMs, ...causeOf(reason) });
    },
    async postpone(delay) {
      await acquisition.settle({ type: 'return', delayMs: checkedMs(delay, 'postpone') });
    },
  };
  const job = Object.assign(record, controls);
  acquisitions.set(job, acquisition);
  return job;
}

export function toDelayMs(delay: Duration, label: string): number {
  const ms = toMs(delay, label);
  if (typeof ms === 'number' && ms >= 0 && Number.isSafeInteger(Math.ceil(ms)))
    return Math.ceil(ms);
  throw invalidRequest(
    `${label} ${formatValue(delay)}: expected milliseconds from 0, or a duration such as "5m"`,
  );
}

/**
 * Refuses a delay during which retention could drop the job, as a broker does when it is produced
 * (rule refuse-jobs-due-after-retention).
 */
function checkRetention(context: WorkerContext, record: ReadRecord, delayMs: number): void {
  const topic = context.metadata.view.topicsByName.get(record.topic);
  if (topic === undefined || delayMs === 0) return;
  const { maxJobAgeMs = Infinity } = readTopicSettings(topic.config, topic.defaults);
  const ageMs = record.timestamp < 0 ? 0 : context.runtime.clock.wall() - record.timestamp;
  const leftMs = Math.max(0, Math.floor(maxJobAgeMs - ageMs));
  if (delayMs <= leftMs) return;
  throw new HighwaterError(
    'DELAY_TOO_LONG',
    `the job at ${describeJob(context, record).place} cannot wait ${delayMs} ms, because retention may delete it in ${leftMs} ms; produce it again, or raise the topic's retention.ms or queue.retention.extension.ms`,
  );
}

/** Returns the function that acknowledges `job` in a transaction, or undefined if it is not a job. */
export function stageAck(
  job: JobControls,
): ((transaction: TransactionRef) => Promise<void>) | undefined {
  const acquisition = acquisitions.get(job);
  if (acquisition === undefined) return undefined;
  staged.add(acquisition);
  return (transaction) => acquisition.settle({ type: 'accept', transaction });
}

export function wasStaged(acquisition: Acquisition): boolean {
  return staged.has(acquisition);
}

/** Describes a text or an error for a dead letter. */
export function causeOf(error: unknown): { readonly reason: string; readonly stack: string } {
  const reason = error === undefined ? '' : describeError(error).slice(0, maxReasonLength);
  return { reason, stack: describeStack(error) };
}
