/** The typed options of a queue, and their translation to the settings that brokers store. */

import {
  maxQueueAttempts,
  type QueueSettingName,
  type QueueSettingValue,
} from '../../../proto/model/settings/queue-settings.ts';
import type { SettingInput } from '../../../proto/model/settings/topic-config.ts';
import {
  type Duration,
  encodeSetting,
  type QuantityFor,
} from '../../../proto/model/settings/units.ts';
import {
  type DeadLetterTopic,
  deadLetterNameOf,
  type Topic,
  topicNameOf,
} from '../../typed/topic.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  toMs,
  validateCount,
  validateList,
  validateOptions,
} from '../../validation.ts';

/** Queue settings by their stored names. Numbers and booleans may also be strings. Brokers check the ranges. */
export type StoredQueueConfig = {
  readonly [Name in QueueSettingName]?:
    | SettingInput<QueueSettingValue<Name>>
    | QuantityFor<Name>
    | undefined;
};

/** The settings of a queue. The defaults are those of {@link QueueAdmin.createQueue}. */
export interface QueueConfig {
  /** The topics whose records are the queue's jobs. */
  readonly topics?: readonly (string | Topic)[] | undefined;
  /**
   * Where to start in a topic that the queue has not read before. Partitions added later are read in full.
   * @defaultValue 'earliest'
   */
  readonly from?: 'earliest' | 'latest' | undefined;
  /**
   * How many times a job is delivered before it is dead, from 1 to 100. This is `retry.retries`
   * plus one, so set only one of them.
   * @defaultValue 5
   */
  readonly attempts?: number | undefined;
  /**
   * How long the jobs of a crashed worker stay locked, in milliseconds. Live workers renew their locks.
   * @defaultValue 30000
   */
  readonly lockMs?: Duration | undefined;
  /** How failed jobs are retried, as in a consumer's {@link RetryOptions}. The wait doubles each time. */
  readonly retry?: {
    /**
     * How many times to retry after the first attempt, from 0 to 99.
     * @defaultValue 4
     */
    readonly retries?: number | undefined;
    /**
     * The first wait, in milliseconds.
     * @defaultValue 1000
     */
    readonly initialDelayMs?: Duration | undefined;
    /**
     * The longest wait, in milliseconds.
     * @defaultValue 60000
     */
    readonly maxDelayMs?: Duration | undefined;
  };
  /**
   * Whether jobs wait for their {@link ProducerRecord.deliverAt}.
   * @defaultValue true
   */
  readonly delays?: boolean | undefined;
  /**
   * With `key`, a job is delivered only after the previous one with its key and partition is finished.
   * @defaultValue 'none'
   */
  readonly order?: 'none' | 'key' | undefined;
  /**
   * An existing topic that gets a copy of each dead job, or `''` for none.
   * @defaultValue dead jobs are only counted
   */
  readonly deadLetter?: DeadLetterTopic | undefined;
  /**
   * Limits deliveries to all workers together, or `null` for no limit. Each partition gets an equal
   * part, so jobs must be spread over the partitions to reach the limit.
   * @defaultValue null
   */
  readonly rate?:
    | {
        /** Deliveries per interval, which are evenly spaced. Retries count too. */
        readonly limit: number;
        /**
         * The interval in milliseconds, from 100 to a day.
         * @defaultValue 1000
         */
        readonly intervalMs?: Duration | undefined;
      }
    | null
    | undefined;
  /** Any settings by their stored names. `undefined` resets one to the broker's default. */
  readonly config?: StoredQueueConfig;
}

export const queueOptionNames: Readonly<Record<keyof QueueConfig, true>> = {
  topics: true,
  from: true,
  attempts: true,
  lockMs: true,
  retry: true,
  delays: true,
  order: true,
  deadLetter: true,
  rate: true,
  config: true,
};

/** The option that sets each stored setting, for messages. */
export const optionsBySetting: ReadonlyMap<string, string> = new Map<QueueSettingName, string>([
  ['share.auto.offset.reset', 'from'],
  ['share.delivery.count.limit', 'attempts'],
  ['share.record.lock.duration.ms', 'lockMs'],
  ['queue.backoff.min.ms', 'retry.initialDelayMs'],
  ['queue.backoff.max.ms', 'retry.maxDelayMs'],
  ['errors.deadletterqueue.topic.name', 'deadLetter'],
]);

/** The brokers default to Kafka's behaviour, which ignores due times and retries at once. */
export const creationDefaults: readonly [QueueSettingName, string][] = [
  ['queue.delays', 'true'],
  ['queue.backoff.min.ms', '1000'],
];

/** Returns the settings to set and to reset. Brokers validate the values. */
export function toSettingChanges(options: QueueConfig): {
  set: Map<string, string>;
  reset: string[];
} {
  const {
    topics,
    from,
    attempts,
    lockMs,
    retry = {},
    delays,
    order,
    deadLetter,
    rate,
    config = {},
  } = validateOptions(options, 'queue');
  rejectUnknownOptions(options, queueOptionNames, 'queue');
  rejectUnknownOptions(
    validateOptions(retry, 'retry'),
    { retries: true, initialDelayMs: true, maxDelayMs: true },
    'retry',
  );
  validateList(topics ?? [], 'topics');
  const named: StoredQueueConfig = {
    'queue.topics': topics?.map(topicNameOf).join(','),
    'share.auto.offset.reset': from,
    'share.delivery.count.limit': deliveryLimit(attempts, retry.retries),
    'share.record.lock.duration.ms': toMs(lockMs, 'lockMs'),
    'queue.backoff.min.ms': toMs(retry.initialDelayMs, 'retry.initialDelayMs'),
    'queue.backoff.max.ms': toMs(retry.maxDelayMs, 'retry.maxDelayMs'),
    'queue.delays': delays,
    'queue.order': order,
    'errors.deadletterqueue.topic.name':
      deadLetter === undefined ? undefined : deadLetterNameOf(deadLetter),
    ...rateSettings(rate),
  };
  const set = new Map<string, string>();
  for (const [name, value] of [
    ...Object.entries(validateOptions(config, 'config')),
    ...Object.entries(named),
  ])
    if (value !== undefined) set.set(name, encodeSetting(name, value));
  return { set, reset: Object.keys(config).filter((name) => !set.has(name)) };
}

function deliveryLimit(
  attempts: number | undefined,
  retries: number | undefined,
): number | undefined {
  if (retries === undefined) return attempts;
  if (attempts !== undefined)
    throw invalidRequest(
      `attempts ${attempts} and retry.retries ${retries} set the same limit; remove one of them`,
    );
  if (!Number.isInteger(retries) || retries < 0 || retries >= maxQueueAttempts)
    throw invalidRequest(
      `retry.retries ${formatValue(retries)}: expected a whole number from 0 to ${maxQueueAttempts - 1}`,
    );
  return retries + 1;
}

function rateSettings(rate: QueueConfig['rate']): StoredQueueConfig {
  if (rate === undefined) return {};
  if (rate === null) return { 'queue.rate.limit': 0 };
  if (typeof rate !== 'object')
    throw invalidRequest(
      `rate ${formatValue(rate)}: expected an object such as { limit: 50, intervalMs: '1s' }, or null for no limit`,
    );
  const { limit, intervalMs = 1_000 } = rate;
  rejectUnknownOptions(rate, { limit, intervalMs }, 'rate');
  return {
    'queue.rate.limit': validateCount(limit, 1, 'rate.limit'),
    'queue.rate.interval.ms': toMs(intervalMs, 'rate.intervalMs'),
  };
}
