/**
 * Topic settings, with Kafka's names and meanings where Kafka has an equivalent. Values are sent
 * and stored as strings. The types of their names and values, including the client's, are derived
 * from the table below.
 */
import type { FlushMode } from '../acks.ts';
import { limits } from '../limits/limits.ts';
import { kafkaDefinitions } from './kafka-settings.ts';
import {
  findSetting,
  isValidSetting,
  listItems,
  listSettings,
  maxInt32,
  maxInt64,
  normalizeSetting,
  type ParsedSetting,
  parseSetting,
  type SettingError,
  type SettingTable,
  validateSetting,
} from './setting.ts';
import { topicState } from './topic-state.ts';

const dayMs = 86_400_000;
const MiB = 1024 * 1024;
/** Each segment costs several files and flushes, so no log rolls by time more often than this. */
const minSegmentMs = 100;
const unlimited = Number.MAX_SAFE_INTEGER;

function duration(min: number, value: number | string, description: string) {
  return {
    type: { kind: 'integer', min, max: unlimited, unit: 'ms' },
    default: String(value),
    description,
  } as const;
}

function throttledReplicas(description: string) {
  return {
    type: {
      kind: 'text',
      pattern: /^(\*|\d{1,9}:\d{1,10}(,\d{1,9}:\d{1,10}){0,9999})?$/,
      expected: 'a list of PARTITION:BROKER, or *',
    },
    isList: true,
    default: '',
    description,
  } as const;
}

const appliedDefinitions = {
  'retention.ms': duration(
    -1,
    7 * dayMs,
    'Records older than this may be deleted. -1 means no time limit.',
  ),
  'retention.bytes': {
    type: { kind: 'integer', min: -unlimited, max: unlimited, unit: 'bytes' },
    default: '-1',
    description:
      'Partition size above which the oldest records may be deleted. A negative value means no size limit.',
  },
  'queue.retention.extension.ms': duration(
    0,
    7 * dayMs,
    'How much longer retention by time and compaction wait for records that a queue has not finished. A job that is delayed beyond retention.ms plus this is refused.',
  ),
  'segment.bytes': {
    type: { kind: 'integer', min: 4096, max: maxInt32, unit: 'bytes' },
    default: String(128 * MiB),
    description: 'Size at which the log rolls to a new segment.',
  },
  'segment.ms': duration(
    1,
    7 * dayMs,
    `Age at which the log rolls to a new segment. A log waits at least ${minSegmentMs} ms, and 10 ms for each segment that it has.`,
  ),
  'max.message.bytes': {
    type: { kind: 'integer', min: 0, max: maxInt32, unit: 'bytes' },
    default: '1048588',
    description: `Maximum size of a record batch, after compression. A batch above ${limits.maxBatchBytes} bytes is refused even if this is higher.`,
  },
  'message.timestamp.after.max.ms': duration(
    0,
    limits.maxTimestampAheadMs,
    "How far a record's CreateTime may be ahead of the broker's clock. Retention by time waits for such a record.",
  ),
  'message.timestamp.before.max.ms': duration(
    0,
    maxInt64,
    "How far a record's CreateTime may be behind the broker's clock.",
  ),
  'message.timestamp.type': {
    type: { kind: 'choice', values: ['CreateTime', 'LogAppendTime'] },
    default: 'CreateTime',
    description:
      "Whether records keep the producer's timestamp (CreateTime) or get the time at which the leader appended them (LogAppendTime).",
  },
  flush: {
    type: { kind: 'choice', values: ['ack', 'os'] },
    default: 'ack',
    description:
      "When a write counts as stored: after fdatasync (ack), or once it is in the page cache (os). With os, a power loss is treated as loss of the replica's storage.",
  },
  'min.insync.replicas': {
    type: { kind: 'integer', min: 1, max: limits.maxReplicationFactor, unit: 'count' },
    default: '2',
    description:
      'Minimum ISR size for acks=all writes. Cannot exceed the replication factor; the default is 1 for topics with a single replica.',
  },
  'semi.sync.replicas': {
    type: {
      kind: 'text',
      pattern: /^(majority|\d{1,2})$/,
      expected: 'majority, or 0 to 32',
      numberOr: ['majority'],
    },
    default: 'majority',
    description:
      'Number of replicas that must store an acks=semi-sync write before it is acknowledged. 0 rejects such writes.',
  },
  'semi.sync.timeout.ms': {
    type: { kind: 'integer', min: 1, max: 3_600_000, unit: 'ms' },
    default: '10000',
    description: 'How long an acks=semi-sync write waits for semi.sync.replicas.',
  },
  'semi.sync.on.timeout': {
    type: { kind: 'choice', values: ['fail', 'degrade'] },
    default: 'fail',
    description:
      'What happens after semi.sync.timeout.ms: the write fails (fail), or is acknowledged at acks=leader and reported as such (degrade).',
  },
  'kafka.acks.one': {
    type: { kind: 'choice', values: ['leader', 'semi-sync'] },
    default: 'leader',
    description: 'The acknowledgement level that a Kafka client gets with acks=1.',
  },
  'replica.lag.time.max.ms': {
    type: { kind: 'integer', min: 100, max: 3_600_000, unit: 'ms' },
    default: '5000',
    description: 'A follower that lags for longer than this is removed from the ISR.',
  },
  'follower.replication.throttled.replicas': throttledReplicas(
    'Replicas that are throttled while they catch up from outside the ISR. Those that a reassignment adds always are.',
  ),
  'leader.replication.throttled.replicas': throttledReplicas(
    'Leaders that throttle all their followers outside the ISR.',
  ),
  'unclean.recovery': {
    type: { kind: 'choice', values: ['wait', 'longest'] },
    default: 'wait',
    description:
      'What to do when only suspect replicas (which may have lost data) are left: wait for another replica (wait), or elect the longest log and report the possible loss (longest).',
  },
  'unclean.leader.election.enable': {
    type: { kind: 'boolean' },
    default: 'false',
    description: "Kafka's name for unclean.recovery: true means longest, and false means wait.",
  },
  'cleanup.policy': {
    type: { kind: 'choice', values: ['delete', 'compact', 'compact,delete', 'delete,compact', ''] },
    isList: true,
    default: 'delete',
    description:
      'Delete old records by retention (delete), keep the latest record of each key (compact), both, or neither. A compacted topic refuses records without a key.',
  },
  'delete.retention.ms': duration(
    0,
    dayMs,
    'How long compaction retains tombstones (records without a value).',
  ),
  'min.compaction.lag.ms': duration(0, 0, 'Records younger than this are not compacted.'),
  'max.compaction.lag.ms': duration(
    1,
    maxInt64,
    'Records older than this are compacted even if the log is idle or below min.cleanable.dirty.ratio.',
  ),
  'min.cleanable.dirty.ratio': {
    type: { kind: 'ratio' },
    default: '0.5',
    description: 'Fraction of the log that must be uncompacted before compaction runs.',
  },
  'remote.storage.enable': {
    type: { kind: 'boolean' },
    default: 'false',
    description:
      "Uploads the topic to the brokers' remote-storage, where retention.ms and retention.bytes then apply. A compacted topic is backed up instead, and stays on the brokers in full.",
  },
  'remote.log.delete.on.disable': {
    type: { kind: 'boolean' },
    default: 'false',
    description:
      'Allows remote.storage.enable to be turned off for a tiered topic, which deletes the records that are only in the bucket.',
  },
  'local.retention.ms': duration(
    -2,
    -2,
    'In a tiered topic, uploaded records older than this may be deleted from the brokers. -2 means retention.ms, and -1 no time limit.',
  ),
  'local.retention.bytes': {
    type: { kind: 'integer', min: -2, max: unlimited, unit: 'bytes' },
    default: '-2',
    description:
      'In a tiered topic, the replica size above which uploaded records may be deleted from the brokers. -2 means retention.bytes, and -1 no size limit.',
  },
  'remote.upload.interval.ms': duration(
    100,
    60_000,
    'How long committed records of a tiered topic may wait to fill an object before they are uploaded. Each recovery point also uploads them.',
  ),
  'backup.progress': {
    type: { kind: 'boolean' },
    default: 'false',
    description:
      'Marks a compacted topic whose records say how far some work has come, such as the state topic of a schedule. Every recovery point has it, as it was before the point read the ends of the other topics. `highwater.schedules` needs no mark.',
  },
  'errors.deadletterqueue.group.enable': {
    type: { kind: 'boolean' },
    default: 'false',
    description:
      "Adds Kafka's `__dlq.errors.*` headers to the dead letters that queues write to this topic. Unlike in Kafka, queues can also use a topic without it.",
  },
  'guard.lock': {
    type: { kind: 'text', pattern: /^[!-~]{0,249}$/, expected: 'a lock name, or empty' },
    default: '',
    description: 'If set, the topic refuses every write that is not guarded by this lock.',
  },
  'restored.from': {
    type: {
      kind: 'text',
      pattern: /^([\w-]{1,64}@\d{1,15}\+?)?$/,
      expected: 'TOPIC_ID@POINT, or empty',
    },
    default: '',
    description:
      'Set by a restore to the ID of the original topic and the number of the recovery point, so that it can be resumed. A + means that later records were restored too.',
  },
  'mirrored.from': {
    type: {
      kind: 'text',
      pattern: /^([!-~]{1,128}\/[\w-]{1,64}(@[\w.,]{1,4096})?)?$/,
      expected: 'CLUSTER_ID/TOPIC_ID, or empty',
    },
    default: '',
    description:
      'Set by `highwater mirror` to the IDs of the source, so that it never mixes two topics. After an @, it lists `acls` if those are copied, and the settings that `--config` has replaced.',
  },
} as const satisfies SettingTable;

const definitions = { ...appliedDefinitions, ...kafkaDefinitions };

/** The name of a topic setting, such as `retention.ms`. */
export type TopicSettingName = keyof typeof definitions;

/** The parsed value of a topic setting: a number, a boolean, one of its choices or free text. */
export type TopicSettingValue<Name extends TopicSettingName> = ParsedSetting<
  (typeof definitions)[Name]['type']
>;

/** The settings that change how a topic works. */
export const topicSettings = listSettings(appliedDefinitions);
/** The settings that are accepted only so that Kafka's tools can send them. */
export const kafkaTopicSettings = listSettings(kafkaDefinitions);
/** Every setting that a topic may have. */
export const acceptedTopicSettings = listSettings(definitions);

type RetentionName = 'retention.ms' | 'retention.bytes';

/** The parsed settings of one topic. */
export interface TopicSettings {
  /** Undefined means no limit. */
  readonly retentionMs: number | undefined;
  /** Undefined means no limit. */
  readonly retentionBytes: number | undefined;
  readonly queueExtensionMs: number;
  /** The age at which even an unfinished job is deleted. Undefined if there is none. */
  readonly maxJobAgeMs: number | undefined;
  /** `remote.storage.enable` is set, so the topic is either tiered or, if compacted, backed up. */
  readonly remoteStorage: boolean;
  readonly isTiered: boolean;
  /** Use `holdsProgress` to find out whether a topic is backed up as progress. */
  readonly isMarkedAsProgress: boolean;
  /** The limits on the brokers' disks, which differ from the two above only in a tiered topic. */
  readonly localRetentionMs: number | undefined;
  readonly localRetentionBytes: number | undefined;
  readonly uploadIntervalMs: number;
  readonly segmentBytes: number;
  readonly segmentMs: number;
  readonly maxMessageBytes: number;
  readonly usesLogAppendTime: boolean;
  readonly maxTimestampAheadMs: number;
  readonly maxTimestampBehindMs: number;
  readonly flush: FlushMode;
  /** Use `effectiveMinIsr` for the value that applies to a partition. */
  readonly minInsyncReplicas: number;
  /** Use `effectiveSemiSyncReplicas` for the value that applies to a partition. */
  readonly semiSyncReplicas: number | 'majority';
  readonly semiSyncTimeoutMs: number;
  readonly semiSyncOnTimeout: 'fail' | 'degrade';
  readonly kafkaAcksOne: 'leader' | 'semi-sync';
  readonly maxLagTimeMs: number;
  /** Entries of the form `partition:broker`, or a single `*`. */
  readonly throttledFollowers: readonly string[];
  readonly throttledLeaders: readonly string[];
  readonly uncleanRecovery: 'wait' | 'longest';
  /** `cleanup.policy` includes `compact`. */
  readonly compacts: boolean;
  /** `cleanup.policy` includes `delete`, so time and size retention apply. */
  readonly deletes: boolean;
  readonly minDirtyRatio: number;
  readonly deleteRetentionMs: number;
  readonly minCompactionLagMs: number;
  /** 2^53 - 1 if there is no limit. */
  readonly maxCompactionLagMs: number;
  /** The stored `guard.lock`, if any. `topicState` says what it means. */
  readonly guardLock: string | undefined;
  readonly hasKafkaDeadLetterHeaders: boolean;
}

/** Validates one setting in isolation from the others. Returns undefined if it is valid. */
export function validateTopicSetting(name: string, value: string): SettingError | undefined {
  const setting = findSetting(acceptedTopicSettings, name, value);
  return 'expected' in setting
    ? setting
    : validateSetting(setting, normalizeSetting(setting, value));
}

/** Returns a setting's stored text, or undefined if the topic does not set it. */
export function explicitTopicSetting(
  config: ReadonlyMap<string, string>,
  name: TopicSettingName,
): string | undefined {
  return config.get(name);
}

/** Each setting's last value. A new default has every topic read again, and they differ in few settings. */
const lastParsed = new Map<TopicSettingName, { given: string | undefined; value: unknown }>();

/** Parses one setting of a topic's config. A missing or invalid value gets the default. */
export function readTopicSetting<Name extends TopicSettingName>(
  config: ReadonlyMap<string, string>,
  name: Name,
): TopicSettingValue<Name> {
  const given = config.get(name);
  const last = lastParsed.get(name);
  if (last !== undefined && last.given === given) return last.value as TopicSettingValue<Name>;
  const { type, default: fallback } = definitions[name];
  const text = given === undefined ? undefined : normalizeSetting(definitions[name], given);
  const isValid = text !== undefined && isValidSetting(type, text);
  const value = parseSetting(type, isValid ? text : fallback);
  lastParsed.set(name, { given, value });
  return value as TopicSettingValue<Name>;
}

/**
 * Parses a topic's config over the cluster's defaults. Unknown names are ignored and invalid values
 * get the built-in default.
 */
export function readTopicSettings(
  own: ReadonlyMap<string, string>,
  defaults?: ReadonlyMap<string, string>,
): TopicSettings {
  const sourceOf = (name: TopicSettingName) => (own.has(name) ? own : (defaults ?? own));
  const read = <Name extends TopicSettingName>(name: Name) =>
    readTopicSetting(sourceOf(name), name);
  const keepsAll = read('cleanup.policy') === '';
  const isMirror = topicState(read('guard.lock')).kind === 'mirroring';
  const limit = (name: RetentionName | `local.${RetentionName}`) =>
    keepsAll || (isMirror && !name.startsWith('local.')) || read(name) < 0 ? undefined : read(name);
  const compacts = read('cleanup.policy').includes('compact');
  const remoteStorage = read('remote.storage.enable');
  const isTiered = remoteStorage && !compacts;
  const localLimit = (name: RetentionName): number | undefined =>
    limit(isTiered && read(`local.${name}`) !== -2 ? `local.${name}` : name);
  const retentionMs = limit('retention.ms');
  const queueExtensionMs = read('queue.retention.extension.ms');
  const expires = retentionMs !== undefined && read('cleanup.policy').includes('delete');
  return {
    retentionMs,
    queueExtensionMs,
    maxJobAgeMs: expires ? retentionMs + queueExtensionMs : undefined,
    retentionBytes: limit('retention.bytes'),
    remoteStorage,
    isTiered,
    isMarkedAsProgress: read('backup.progress'),
    localRetentionMs: localLimit('retention.ms'),
    localRetentionBytes: localLimit('retention.bytes'),
    uploadIntervalMs: read('remote.upload.interval.ms'),
    segmentBytes: read('segment.bytes'),
    segmentMs: Math.max(read('segment.ms'), minSegmentMs),
    maxMessageBytes: Math.min(read('max.message.bytes'), limits.maxBatchBytes),
    maxTimestampAheadMs: read('message.timestamp.after.max.ms'),
    maxTimestampBehindMs: read('message.timestamp.before.max.ms'),
    usesLogAppendTime: read('message.timestamp.type') === 'LogAppendTime',
    flush: read('flush'),
    minInsyncReplicas: read('min.insync.replicas'),
    semiSyncReplicas: read('semi.sync.replicas'),
    semiSyncTimeoutMs: read('semi.sync.timeout.ms'),
    semiSyncOnTimeout: read('semi.sync.on.timeout'),
    kafkaAcksOne: read('kafka.acks.one'),
    maxLagTimeMs: read('replica.lag.time.max.ms'),
    throttledFollowers: listItems(read('follower.replication.throttled.replicas')),
    throttledLeaders: listItems(read('leader.replication.throttled.replicas')),
    uncleanRecovery:
      explicitTopicSetting(sourceOf('unclean.recovery'), 'unclean.recovery') === undefined &&
      read('unclean.leader.election.enable')
        ? 'longest'
        : read('unclean.recovery'),
    compacts,
    deletes: read('cleanup.policy').includes('delete'),
    minDirtyRatio: read('min.cleanable.dirty.ratio'),
    deleteRetentionMs: read('delete.retention.ms'),
    minCompactionLagMs: read('min.compaction.lag.ms'),
    maxCompactionLagMs: read('max.compaction.lag.ms'),
    guardLock: read('guard.lock') || undefined,
    hasKafkaDeadLetterHeaders: read('errors.deadletterqueue.group.enable'),
  };
}

/** Describes a Kafka setting whose promise is broken by another setting of the same topic. */
export function findSettingConflict(config: ReadonlyMap<string, string>): string | undefined {
  const explicit = (name: TopicSettingName) => explicitTopicSetting(config, name);
  const interval = (['flush.messages', 'flush.ms'] as const).find(
    (name) => (explicit(name) ?? maxInt64) !== maxInt64,
  );
  if (interval !== undefined && explicit('flush') === 'os')
    return `${interval} needs flush=ack, but the topic has flush=os`;
  const [isUnclean, recovery] = [
    explicit('unclean.leader.election.enable'),
    explicit('unclean.recovery'),
  ];
  if (isUnclean && recovery && (isUnclean === 'true') !== (recovery === 'longest'))
    return `unclean.leader.election.enable=${isUnclean} contradicts unclean.recovery=${recovery}; reset one of them`;
  if (
    explicit('remote.log.copy.disable') === 'true' &&
    explicit('remote.storage.enable') === 'true'
  )
    return 'remote.log.copy.disable=true is not supported: a topic with remote.storage.enable=true always uploads its records';
  return undefined;
}

/** Describes a limit that exceeds the one that should contain it. Either may be inherited. */
export function findLimitConflict(settings: TopicSettings): string | undefined {
  const { minCompactionLagMs, maxCompactionLagMs } = settings;
  if (minCompactionLagMs > maxCompactionLagMs)
    return `min.compaction.lag.ms=${minCompactionLagMs} exceeds max.compaction.lag.ms=${maxCompactionLagMs}; lower it, or raise max.compaction.lag.ms`;
  const pairs = [
    ['retention.ms', settings.localRetentionMs, settings.retentionMs],
    ['retention.bytes', settings.localRetentionBytes, settings.retentionBytes],
  ] as const;
  for (const [name, local, total] of pairs)
    if ((local ?? Infinity) > (total ?? Infinity))
      return `local.${name}=${local ?? -1} keeps more than ${name}=${total}; lower it, or raise ${name}`;
  return undefined;
}

/** Where schedules store their positions, unless they name another topic. */
export const defaultStateTopic = 'highwater.schedules';

/** Whether the topic records progress through other topics, as a group's committed offsets do. */
export function holdsProgress(name: string, settings: TopicSettings): boolean {
  return settings.compacts && (settings.isMarkedAsProgress || name === defaultStateTopic);
}

/** Whether a cluster with a bucket backs up the topic's records. */
export function backsUpRecords(name: string, settings: TopicSettings): boolean {
  return settings.remoteStorage || holdsProgress(name, settings);
}

/** The min ISR of a partition, capped at its replica count (rule min-isr-changes). */
export function effectiveMinIsr(settings: TopicSettings, replicas: number): number {
  return Math.min(settings.minInsyncReplicas, replicas);
}

/** How many of a partition's replicas must store an `acks=semi-sync` write. */
export function effectiveSemiSyncReplicas(settings: TopicSettings, replicas: number): number {
  const { semiSyncReplicas } = settings;
  return semiSyncReplicas === 'majority'
    ? Math.floor(replicas / 2) + 1
    : Math.min(semiSyncReplicas, replicas);
}
