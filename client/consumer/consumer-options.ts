/** Consumer options and events, with the options' defaults and validation. */

import type { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { type Isolation, isolations } from '../reader/reader-options.ts';
import type { InvalidRecordListener } from '../typed/record-decoder.ts';
import { type Topic, topicNameOf } from '../typed/topic.ts';
import {
  formatValue,
  type InMs,
  invalidRequest,
  preview,
  rejectUnknownOptions,
  validateChoice,
  validateOptions,
  withDurations,
} from '../validation.ts';

/**
 * Options for {@link Client.consumer}. Set `topics`, `topicPattern` or both. Durations are in
 * milliseconds.
 */
export interface ConsumerOptions<T extends string | Topic = string> {
  /** The consumer group. Its members share the partitions of the subscribed topics. */
  readonly group: string;
  /**
   * Names or definitions of the topics to subscribe to. A topic that does not exist yet is picked up
   * when it is created.
   * @defaultValue []
   */
  readonly topics?: readonly T[];
  /**
   * Receives each record that does not match its topic definition, which is then skipped.
   * @defaultValue the record fails with `SCHEMA_MISMATCH`
   */
  readonly onInvalid?: InvalidRecordListener;
  /**
   * Subscribes to every topic whose whole name matches this regular expression. The coordinator
   * evaluates it with RE2, which has no backreferences or lookaround.
   * @defaultValue no pattern
   */
  readonly topicPattern?: string;
  /**
   * Where to start in a partition that has no committed offset. Partitions created after the group
   * began reading always start at the beginning.
   * @defaultValue 'latest', with a warning if that skips records
   */
  readonly from?: 'earliest' | 'latest';
  /**
   * Periodically commits the records that a `for await` loop has moved past. `run` always commits.
   * Do not use it with a stream such as `Readable.from(consumer)`, which reads ahead of what has
   * been handled.
   * @defaultValue false
   */
  readonly autoCommit?: boolean;
  /**
   * The interval between automatic commits.
   * @defaultValue 1000
   */
  readonly autoCommitIntervalMs?: Duration;
  /**
   * What to do if the next offset is not in the log: throw `OFFSET_OUT_OF_RANGE`, or continue from
   * the earliest or latest offset.
   * @defaultValue 'fail'
   */
  readonly onOutOfRange?: 'fail' | 'earliest' | 'latest';
  /**
   * An instance ID for static membership. A member that restarts within the session timeout keeps
   * its assignment.
   * @defaultValue dynamic membership
   */
  readonly instanceId?: string;
  /**
   * The partition assignment strategy. The group uses the choice of its first member.
   * @defaultValue 'uniform'
   */
  readonly assignor?: 'uniform' | 'range';
  /**
   * How long the coordinator keeps a member that sends no heartbeats.
   * @defaultValue 15000
   */
  readonly sessionTimeoutMs?: Duration;
  /**
   * The replica to fetch from: the leader, or an in-sync replica (preferably in {@link rack}).
   * @defaultValue 'leader'
   */
  readonly readFrom?: 'leader' | 'nearest';
  /**
   * This consumer's rack, for `readFrom: 'nearest'`.
   * @defaultValue no rack
   */
  readonly rack?: string;
  /**
   * Whether to deliver the records of open and aborted transactions.
   * @defaultValue 'committed'
   */
  readonly isolation?: Isolation;
  /**
   * How many bytes to fetch ahead, across all partitions. With `run`, the same amount again may be
   * queued for busy handlers.
   * @defaultValue 8 MiB
   */
  readonly maxPrefetchBytes?: number;
  /**
   * A record that takes longer than this raises a `slow-handler` event.
   * @defaultValue 30000
   */
  readonly slowHandlerMs?: Duration;
  /**
   * How long to wait for in-flight records before releasing a revoked partition, and how long a
   * failed `run` waits for its other handlers.
   * @defaultValue 60000
   */
  readonly rebalanceTimeoutMs?: Duration;
  /**
   * How long `close` waits for handlers, final commits and, after a failover, the new coordinator.
   * @defaultValue 5000
   */
  readonly closeTimeoutMs?: Duration;
  /**
   * Receives rebalance and error events. It is not awaited. If it throws or rejects, the loop or
   * `run` throws that error.
   */
  readonly onEvent?: (event: ConsumerEvent) => unknown;
  /** Closes the consumer, and makes its loop or `run` throw `CANCELLED`. */
  readonly signal?: AbortSignal;
}

/** An event passed to {@link ConsumerOptions.onEvent}. */
export type ConsumerEvent =
  /** The consumer has started on these partitions. */
  | { readonly kind: 'assigned'; readonly partitions: readonly TopicPartition[] }
  /** These partitions were revoked. Final commits succeeded, unless `commit-failed` came first. */
  | { readonly kind: 'revoked'; readonly partitions: readonly TopicPartition[] }
  /** The session ended, so other members may already own these partitions. */
  | { readonly kind: 'lost'; readonly partitions: readonly TopicPartition[] }
  /** A partition's oldest record exceeded `slowHandlerMs`, including time queued in `run`. */
  | ({ readonly kind: 'slow-handler'; readonly elapsedMs: number } & TopicPartition)
  /** The coordinator is unreachable or has moved. Repeated if the error code changes. */
  | { readonly kind: 'coordinator-lost'; readonly error: HighwaterError | undefined }
  /** The member has rejoined after `coordinator-lost`. */
  | { readonly kind: 'coordinator-found' }
  /** An automatic commit failed after all its retries. */
  | { readonly kind: 'commit-failed'; readonly error: HighwaterError }
  /** A record failed every attempt, and is in the dead-letter topic. */
  | ({
      readonly kind: 'dead-letter';
      readonly offset: bigint;
      readonly error: unknown;
    } & TopicPartition);

/** The options with defaults applied. */
export interface ConsumerSettings
  extends Required<Omit<InMs<ConsumerOptions>, 'signal' | 'rack' | 'onEvent' | 'onInvalid'>> {
  /** Whether the application chose `from`. */
  readonly hasOwnStart: boolean;
  readonly rack: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly onEvent: (event: ConsumerEvent) => unknown;
}

const optionNames: Readonly<Record<keyof ConsumerOptions, true>> = {
  group: true,
  topics: true,
  topicPattern: true,
  from: true,
  autoCommit: true,
  autoCommitIntervalMs: true,
  onOutOfRange: true,
  instanceId: true,
  assignor: true,
  sessionTimeoutMs: true,
  readFrom: true,
  isolation: true,
  rack: true,
  maxPrefetchBytes: true,
  slowHandlerMs: true,
  rebalanceTimeoutMs: true,
  closeTimeoutMs: true,
  onEvent: true,
  onInvalid: true,
  signal: true,
};

/** Validates the options and applies the defaults. */
export function consumerSettings(given: ConsumerOptions<string | Topic>): ConsumerSettings {
  const options = withDurations(validateOptions(given, 'consumer'));
  const { group, topicPattern = '' } = options;
  rejectUnknownOptions(options, optionNames, 'consumer');
  const topics = subscribedNames(options);
  if (typeof topicPattern !== 'string')
    throw invalidRequest(
      `topicPattern ${formatValue(topicPattern)}: expected a regular expression as a string`,
    );
  if (
    typeof group !== 'string' ||
    group === '' ||
    Buffer.byteLength(group) > limits.maxClientIdBytes
  )
    throw invalidRequest(
      `group ${formatValue(group)}: set the "group" option to a name of 1 to ${limits.maxClientIdBytes} bytes`,
    );
  if (topics.length === 0 && topicPattern === '')
    throw invalidRequest('consumer: set topics or topicPattern to subscribe to something');
  return {
    group,
    topics,
    topicPattern,
    from: validateChoice(options.from ?? 'latest', ['earliest', 'latest'], 'from'),
    hasOwnStart: options.from !== undefined,
    autoCommit: options.autoCommit ?? false,
    autoCommitIntervalMs: positive(options.autoCommitIntervalMs, 1_000, 'autoCommitIntervalMs'),
    onOutOfRange: validateChoice(
      options.onOutOfRange ?? 'fail',
      ['fail', 'earliest', 'latest'],
      'onOutOfRange',
    ),
    instanceId: options.instanceId ?? '',
    assignor: validateChoice(options.assignor ?? 'uniform', ['uniform', 'range'], 'assignor'),
    sessionTimeoutMs: positive(options.sessionTimeoutMs, 15_000, 'sessionTimeoutMs'),
    readFrom: validateChoice(options.readFrom ?? 'leader', ['leader', 'nearest'], 'readFrom'),
    isolation: validateChoice(options.isolation ?? 'committed', isolations, 'isolation'),
    rack: options.rack === '' ? undefined : options.rack,
    maxPrefetchBytes: positive(options.maxPrefetchBytes, 8 * 1024 * 1024, 'maxPrefetchBytes'),
    slowHandlerMs: positive(options.slowHandlerMs, 30_000, 'slowHandlerMs'),
    rebalanceTimeoutMs: positive(options.rebalanceTimeoutMs, 60_000, 'rebalanceTimeoutMs'),
    closeTimeoutMs: positive(options.closeTimeoutMs, 5_000, 'closeTimeoutMs'),
    onEvent: options.onEvent ?? (() => undefined),
    signal: options.signal,
  };
}

function subscribedNames({
  topics,
  topicPattern = '',
}: ConsumerOptions<string | Topic>): readonly string[] {
  const given = topics ?? [];
  const names = Array.isArray(given) ? given.map(topicNameOf) : undefined;
  if (names === undefined || names.some((name) => typeof name !== 'string')) {
    const text = typeof given === 'object' ? preview(given) : formatValue(given);
    throw invalidRequest(`topics ${text}: expected a list of strings or results of defineTopic`);
  }
  if (topicPattern !== '' && given.some((topic) => typeof topic !== 'string'))
    throw invalidRequest(
      `topicPattern ${formatValue(topicPattern)} matches untyped topics, so it cannot be combined with topic definitions; use topic.decode(record)`,
    );
  return names;
}

function positive(value: number | undefined, fallback: number, label: string): number {
  if (value === undefined) return fallback;
  if (!Number.isFinite(value) || value <= 0)
    throw invalidRequest(`${label} ${value}: expected more than 0`);
  return value;
}
