/**
 * Cluster-wide defaults for topics. As in Kafka, they are stored as dynamic settings of all brokers,
 * under names such as `log.retention.ms`. A topic follows the current default of every setting that
 * it does not set itself. Internal topics follow none.
 */
import { limits } from '../limits/limits.ts';
import {
  listSettings,
  maxInt64,
  parseSetting,
  type SettingDefinition,
  type SettingDescription,
  type SettingTable,
} from './setting.ts';
import {
  acceptedTopicSettings,
  effectiveMinIsr,
  readTopicSettings,
  type TopicSettingName,
} from './topic-settings.ts';

/** For each topic setting that can be inherited, the broker setting that holds its default. */
const brokerNames = {
  'cleanup.policy': 'log.cleanup.policy',
  'compression.gzip.level': 'compression.gzip.level',
  'compression.lz4.level': 'compression.lz4.level',
  'compression.type': 'compression.type',
  'compression.zstd.level': 'compression.zstd.level',
  'delete.retention.ms': 'log.cleaner.delete.retention.ms',
  'file.delete.delay.ms': 'log.segment.delete.delay.ms',
  'flush.messages': 'log.flush.interval.messages',
  'flush.ms': 'log.flush.interval.ms',
  'index.interval.bytes': 'log.index.interval.bytes',
  'local.retention.bytes': 'log.local.retention.bytes',
  'local.retention.ms': 'log.local.retention.ms',
  'max.compaction.lag.ms': 'log.cleaner.max.compaction.lag.ms',
  'max.decompressed.message.bytes': 'max.decompressed.message.bytes',
  'max.message.bytes': 'message.max.bytes',
  'message.timestamp.after.max.ms': 'log.message.timestamp.after.max.ms',
  'message.timestamp.before.max.ms': 'log.message.timestamp.before.max.ms',
  'message.timestamp.type': 'log.message.timestamp.type',
  'min.cleanable.dirty.ratio': 'log.cleaner.min.cleanable.ratio',
  'min.compaction.lag.ms': 'log.cleaner.min.compaction.lag.ms',
  'min.insync.replicas': 'min.insync.replicas',
  preallocate: 'log.preallocate',
  'remote.copy.lag.bytes': 'log.remote.copy.lag.bytes',
  'remote.copy.lag.ms': 'log.remote.copy.lag.ms',
  'replica.lag.time.max.ms': 'replica.lag.time.max.ms',
  'retention.bytes': 'log.retention.bytes',
  'retention.ms': 'log.retention.ms',
  'segment.bytes': 'log.segment.bytes',
  'segment.index.bytes': 'log.index.size.max.bytes',
  'segment.jitter.ms': 'log.roll.jitter.ms',
  'segment.ms': 'log.roll.ms',
  'unclean.leader.election.enable': 'unclean.leader.election.enable',
} as const satisfies Partial<Record<TopicSettingName, string>>;

/** The name of a topic setting that can have a cluster-wide default. */
export type InheritableSettingName = keyof typeof brokerNames;

/** The name that Kafka's brokers have for such a default. */
export type BrokerDefaultName = (typeof brokerNames)[InheritableSettingName];

const creationDefinitions = {
  'num.partitions': {
    type: { kind: 'integer', min: 1, max: limits.maxChangePartitions, unit: 'count' },
    default: '1',
    description: 'Partitions of a topic that is created without a count.',
  },
  'default.replication.factor': {
    type: { kind: 'integer', min: 1, max: limits.maxReplicationFactor / 2, unit: 'count' },
    default: '3',
    description:
      'Replicas of a topic that is created without a replication factor. Unless this is set, a cluster with fewer machines uses one replica for each.',
  },
} as const satisfies SettingTable;

const inheritableSettings = acceptedTopicSettings.filter(({ name }) => name in brokerNames);

/** Every default, under the name that topics use. */
export const topicDefaultSettings: readonly SettingDefinition[] = [
  ...listSettings(creationDefinitions),
  ...inheritableSettings,
];

/** Returns the name under which a default is stored. Any other name is returned as it is. */
export function brokerSettingName(name: string): string {
  return Object.hasOwn(brokerNames, name) ? brokerNames[name as InheritableSettingName] : name;
}

export const noDefaults: ReadonlyMap<string, string> = new Map();

/** Selects what topics inherit from the settings of all brokers, under the names that topics use. */
export function inheritedDefaults(
  shared: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  return new Map(
    inheritableSettings.flatMap(({ name }) => {
      const value = shared.get(brokerSettingName(name));
      return value === undefined ? [] : [[name, value]];
    }),
  );
}

/** Everything that decides the values of a topic's settings. */
export interface TopicConfigSources {
  readonly config: ReadonlyMap<string, string>;
  readonly defaults: ReadonlyMap<string, string>;
  readonly replicas: number;
}

/**
 * Describes every accepted setting of a topic. The values can be given to another topic with as many
 * replicas, which then behaves the same.
 */
export function describeTopicSettings({
  config,
  defaults,
  replicas,
}: TopicConfigSources): SettingDescription[] {
  const settings = readTopicSettings(config, defaults);
  // A topic's own replica count and settings outrank these defaults.
  const implied: Partial<Record<TopicSettingName, string | number | boolean>> = {
    'min.insync.replicas': effectiveMinIsr(settings, replicas),
    'unclean.recovery': settings.uncleanRecovery,
    'unclean.leader.election.enable': settings.uncleanRecovery === 'longest',
    ...(settings.flush === 'os' && { 'flush.messages': maxInt64, 'flush.ms': maxInt64 }),
  };
  const effective: Partial<Record<TopicSettingName, number>> = {
    'max.message.bytes': settings.maxMessageBytes,
    'segment.ms': settings.segmentMs,
  };
  return acceptedTopicSettings.map(({ name, type, default: builtIn, description, isIgnored }) => {
    const value = config.get(name) ?? String(implied[name] ?? defaults.get(name) ?? builtIn);
    const limit = effective[name];
    const isLimited = limit !== undefined && limit !== parseSetting(type, value);
    const limitCaveat = isLimited ? `effective value ${limit}` : undefined;
    return {
      name,
      value,
      isDefault: !config.has(name),
      isClusterDefault: !config.has(name) && defaults.has(name),
      caveat: isIgnored ? 'not applied' : limitCaveat,
      description,
    };
  });
}

/**
 * Returns the config with which a topic behaves the same under other defaults: its own settings, and
 * each inherited value that would otherwise change.
 */
export function preserveSettings(
  topic: TopicConfigSources,
  otherDefaults: ReadonlyMap<string, string>,
): Map<string, string> {
  const moved = describeTopicSettings({ ...topic, defaults: otherDefaults });
  const config = new Map(topic.config);
  for (const [index, { name, value }] of describeTopicSettings(topic).entries())
    if (name in brokerNames && value !== moved[index]?.value) config.set(name, value);
  return config;
}
