/**
 * Describes a broker with the names, units and spellings of Kafka's read-only broker settings. Web
 * consoles, Kafka Connect, Debezium and ksqlDB parse these to learn what the cluster can do.
 */
import { defaultReplicaCount, topicNamed } from '../../../../proto/metadata/image.ts';
import {
  groupsTopic,
  groupsTopicPartitions,
  transactionsTopic,
  transactionsTopicPartitions,
} from '../../../../proto/metadata/topic-name.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { formatHostPort } from '../../../../proto/model/network/host-port.ts';
import {
  listItems,
  maxInt32,
  type SettingDescription,
} from '../../../../proto/model/settings/setting.ts';
import { noDefaults } from '../../../../proto/model/settings/topic-defaults.ts';
import {
  effectiveMinIsr,
  readTopicSettings,
} from '../../../../proto/model/settings/topic-settings.ts';
import type { BrokerConfig } from '../../../api/admin/admin-api.ts';
import { configSources } from '../../../api/admin/descriptions.ts';
import { sessionTimeoutRangeMs } from '../../../coordinator/group/core/classic.ts';

export interface ReadOnlySetting extends Omit<SettingDescription, 'value'> {
  readonly value: string | null;
  readonly type?: 'boolean' | 'string' | 'int' | 'long' | 'list';
}

type KafkaType = NonNullable<ReadOnlySetting['type']>;
type Value = string | number | boolean | null;

const asInt = (value: number) => Math.min(Math.ceil(value), maxInt32);

const equivalents: readonly (readonly [
  kafkaName: string,
  type: KafkaType,
  nodeSetting: string,
  convert?: (value: string) => Value,
])[] = [
  ['auto.create.topics.enable', 'boolean', 'auto-create-topics', (value) => value === 'on'],
  ['broker.heartbeat.interval.ms', 'int', 'heartbeat-ms'],
  ['broker.id', 'int', 'node-id'],
  ['broker.rack', 'string', 'rack', (rack) => rack || null],
  ['broker.session.timeout.ms', 'int', 'session-ms'],
  ['controller.quorum.election.timeout.ms', 'int', 'election-ms'],
  ['controller.quorum.voters', 'list', 'quorum'],
  ['group.consumer.heartbeat.interval.ms', 'int', 'group-heartbeat-ms'],
  ['group.initial.rebalance.delay.ms', 'int', 'group-initial-delay-ms'],
  ['log.cleaner.backoff.ms', 'long', 'cleaner-check-ms'],
  ['log.cleaner.dedupe.buffer.size', 'long', 'cleaner-memory-bytes'],
  ['log.dirs', 'list', 'data'],
  ['log.retention.check.interval.ms', 'long', 'retention-check-ms'],
  ['node.id', 'int', 'node-id'],
  ['offsets.retention.minutes', 'int', 'offsets-retention-ms', (ms) => asInt(Number(ms) / 60_000)],
  ['process.roles', 'list', 'roles'],
  ['remote.log.storage.system.enable', 'boolean', 'remote-storage', (url) => url !== ''],
  ['sasl.enabled.mechanisms', 'list', 'sasl-mechanisms'],
  ['transaction.max.timeout.ms', 'int', 'transaction-max-timeout-ms', (ms) => asInt(Number(ms))],
  [
    'transactional.id.expiration.ms',
    'int',
    'transactional-id-retention-ms',
    (ms) => asInt(Number(ms)),
  ],
];

export function kafkaBrokerSettings(config: BrokerConfig): ReadOnlySetting[] {
  const converted = equivalents.flatMap(([name, type, nodeSetting, convert = String]) =>
    config.settings
      .filter((setting) => setting.name === nodeSetting)
      .map((setting) => ({
        ...setting,
        name,
        type,
        value: convert(setting.value)?.toString() ?? null,
      })),
  );
  return [
    ...converted,
    ...listenerSettings(config),
    ...internalTopicSettings(config, 'offsets.topic', groupsTopic, groupsTopicPartitions),
    ...internalTopicSettings(
      config,
      'transaction.state.log',
      transactionsTopic,
      transactionsTopicPartitions,
    ),
    fact('delete.topic.enable', 'boolean', true, 'Topics can be deleted.'),
    fact('log.cleaner.enable', 'boolean', true, 'Compaction is always available.'),
    fact('log.retention.hours', 'int', 168, 'log.retention.ms takes precedence.'),
    fact('log.retention.minutes', 'int', null, 'log.retention.ms takes precedence.'),
    fact('log.roll.hours', 'int', 168, 'log.roll.ms takes precedence.'),
    fact('group.min.session.timeout.ms', 'int', sessionTimeoutRangeMs.min, 'For classic groups.'),
    fact('group.max.session.timeout.ms', 'int', sessionTimeoutRangeMs.max, 'For classic groups.'),
    fact('replica.fetch.max.bytes', 'int', limits.maxBatchBytes, 'Every batch can be replicated.'),
  ];
}

/** The default listener is named after its security protocol, as is usual in Kafka. */
function listenerSettings({ settings, image, nodeId }: BrokerConfig): ReadOnlySetting[] {
  const text = (name: string) => settings.find((setting) => setting.name === name)?.value ?? '';
  const hasLogins = ['tokens-file', 'super-user', 'oidc-issuer'].some((name) => text(name) !== '');
  const name = `${hasLogins ? 'SASL_' : ''}${text('tls-cert') === '' ? 'PLAINTEXT' : 'SSL'}`;
  const bound = [`${name}@${text('listen')}`, ...listItems(text('listeners'))];
  const broker = image.brokers.get(nodeId);
  const advertised = (broker === undefined ? [] : [{ ...broker, name }, ...broker.listeners]).map(
    (listener) => `${listener.name}@${formatHostPort(listener)}`,
  );
  const toUrls = (listeners: string[]) => listeners.join(',').replaceAll('@', '://');
  return [
    fact('listeners', 'list', toUrls(bound), 'The addresses on which clients are accepted.'),
    fact(
      'advertised.listeners',
      'list',
      toUrls(advertised),
      'The addresses that clients are given.',
    ),
  ].map((setting) => ({ ...setting, isDefault: false }));
}

/** Describes an internal topic as it is, or as it will be created. */
function internalTopicSettings(
  { image }: BrokerConfig,
  prefix: string,
  name: string,
  partitions: number,
): ReadOnlySetting[] {
  const topic = topicNamed(image, name);
  const replicas =
    topic === undefined ? defaultReplicaCount(image, true) : configSources(image, topic).replicas;
  const minIsr = effectiveMinIsr(readTopicSettings(noDefaults), replicas);
  return [
    fact(`${prefix}.num.partitions`, 'int', partitions, `Partitions of ${name}.`),
    fact(`${prefix}.replication.factor`, 'int', replicas, `Replicas of ${name}.`),
    fact(`${prefix}.min.isr`, 'int', minIsr, `The min ISR of ${name}.`),
  ];
}

/** A value that no setting of Highwater changes directly. */
function fact(name: string, type: KafkaType, value: Value, description: string): ReadOnlySetting {
  return { name, type, value: value?.toString() ?? null, isDefault: true, description };
}
