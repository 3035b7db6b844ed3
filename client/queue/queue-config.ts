/** The typed options of a queue, and their translation to the settings that brokers store. */

import type { QueueSettingName } from '../../proto/model/queue-settings.ts';
import type { Duration } from '../../proto/model/units.ts';
import { encodeSetting } from '../../proto/model/units.ts';
import { type Topic, topicNameOf } from '../typed/topic.ts';
import { rejectUnknownOptions, validateList, validateOptions } from '../validation.ts';

/** The value of a queue setting. It is converted to a string. */
export type QueueSettingValue = string | number | boolean;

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
   * How many times a job is delivered before it is dead, from 1 to 100.
   * @defaultValue 5
   */
  readonly attempts?: number | undefined;
  /**
   * How long the jobs of a crashed worker stay locked, in milliseconds. Live workers renew their locks.
   * @defaultValue 30000
   */
  readonly lockMs?: Duration | undefined;
  /** The wait before a retry, which doubles with each attempt. */
  readonly backoff?: {
    /**
     * The first wait, in milliseconds.
     * @defaultValue 1000
     */
    readonly minMs?: Duration | undefined;
    /**
     * The longest wait, in milliseconds.
     * @defaultValue 60000
     */
    readonly maxMs?: Duration | undefined;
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
  readonly deadLetter?: string | undefined;
  /** Any settings by their stored names. `undefined` resets one to the broker's default. */
  readonly config?: Readonly<Record<string, QueueSettingValue | undefined>>;
}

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
    backoff = {},
    delays,
    order,
    deadLetter,
    config = {},
  } = validateOptions(options, 'queue');
  rejectUnknownOptions(
    options,
    { topics, from, attempts, lockMs, backoff, delays, order, deadLetter, config },
    'queue',
  );
  rejectUnknownOptions(
    validateOptions(backoff, 'backoff'),
    { minMs: true, maxMs: true },
    'backoff',
  );
  validateList(topics ?? [], 'topics');
  const named: Partial<Record<QueueSettingName, QueueSettingValue | undefined>> = {
    'queue.topics': topics?.map(topicNameOf).join(','),
    'share.auto.offset.reset': from,
    'share.delivery.count.limit': attempts,
    'share.record.lock.duration.ms': lockMs,
    'queue.backoff.min.ms': backoff.minMs,
    'queue.backoff.max.ms': backoff.maxMs,
    'queue.delays': delays,
    'queue.order': order,
    'errors.deadletterqueue.topic.name': deadLetter,
  };
  const set = new Map<string, string>();
  for (const [name, value] of [
    ...Object.entries(validateOptions(config, 'config')),
    ...Object.entries(named),
  ])
    if (value !== undefined) set.set(name, encodeSetting(name, value));
  return { set, reset: Object.keys(config).filter((name) => !set.has(name)) };
}
