/**
 * Broker settings that are stored in the metadata and take effect without a restart. All other
 * settings of a node are in `node-settings.ts`.
 */
import { kafkaBrokerDefinitions } from './kafka-settings.ts';
import { listSettings, maxInt64, type SettingDefinition } from './setting.ts';
import { brokerSettingName, topicDefaultSettings } from './topic-defaults.ts';

export const leaderRateSetting = 'leader.replication.throttled.rate';
export const followerRateSetting = 'follower.replication.throttled.rate';

/** Takes the place of a node ID for settings that apply to every broker without its own value. */
export const allBrokers = 0;

function rate(name: string, description: string): SettingDefinition {
  const type = { kind: 'integer', min: 1, max: Number.MAX_SAFE_INTEGER, unit: 'bytes' } as const;
  return { name, type, default: maxInt64, description };
}

/** The settings that can differ between brokers. Kafka's reassignment tools set the rates. */
export const brokerSettings: readonly SettingDefinition[] = [
  rate(
    leaderRateSetting,
    'Bytes per second that a broker sends to throttled replicas. If set, it overrides reassignment-bytes-per-second.',
  ),
  rate(followerRateSetting, "Bytes per second that a broker's throttled replicas receive."),
  rate(
    'replica.alter.log.dirs.io.max.bytes.per.second',
    'Limits copying between log directories. A broker has only one, so any limit is met.',
  ),
  ...listSettings(kafkaBrokerDefinitions),
];

export const deadLetterPrefixSetting = 'errors.deadletterqueue.topic.name.prefix';
export const deadLetterCreationSetting = 'errors.deadletterqueue.auto.create.topics.enable';

export const deadLetterSettings: readonly SettingDefinition[] = [
  {
    name: deadLetterPrefixSetting,
    type: { kind: 'text', pattern: /^[\w.-]{0,249}$/, expected: 'the start of a topic name' },
    default: '',
    description: 'A queue can be given only a dead-letter topic whose name starts with this.',
  },
  {
    name: deadLetterCreationSetting,
    type: { kind: 'boolean' },
    default: 'false',
    description:
      'Creates a missing dead-letter topic when a queue is given it. The client must be allowed to create the topic.',
  },
];

export const stateHeapSetting = 'state.heap.bytes';
export const defaultStateHeapBytes = 1024 ** 3;

export const stateSettings: readonly SettingDefinition[] = [
  {
    name: stateHeapSetting,
    type: { kind: 'integer', min: 64 * 1024 ** 2, max: 64 * 1024 ** 3, unit: 'bytes' },
    default: String(defaultStateHeapBytes),
    description:
      'The heap size that the limits on groups, transactions, locks, queues and sessions are derived from. Every broker needs a heap of this size.',
  },
];

export const lockEpochSetting = 'lock.epoch.base';

export const lockSettings: readonly SettingDefinition[] = [
  {
    name: lockEpochSetting,
    type: { kind: 'integer', min: 0, max: 2 ** 30 },
    default: '0',
    description:
      "Added to the epoch in every lock token. A restore raises it above the lost cluster's tokens. It never falls: a lower value or a reset has no effect.",
  },
];

/** Every setting that can be set for all brokers at once. */
export const clusterSettings: readonly SettingDefinition[] = [
  ...brokerSettings,
  ...deadLetterSettings,
  ...stateSettings,
  ...lockSettings,
  ...topicDefaultSettings.map((setting) => ({ ...setting, name: brokerSettingName(setting.name) })),
];
