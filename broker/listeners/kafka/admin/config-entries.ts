/**
 * Presents settings as Kafka does. Each entry lists its candidate values ("synonyms") in order of
 * precedence, and the first one is in effect. Tools use the source to tell what a user has set:
 * MirrorMaker copies only those settings, and Terraform compares only those with its plan.
 */

import type { describeConfigsApi } from '../../../../proto/kafka/messages/admin.ts';
import type { ElementOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { brokerSettings } from '../../../../proto/model/broker-settings.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { groupSettings } from '../../../../proto/model/group-settings.ts';
import { queueSettings } from '../../../../proto/model/queue-settings.ts';
import {
  listItems,
  type SettingDefinition,
  type SettingDescription,
} from '../../../../proto/model/setting.ts';
import {
  acceptedTopicSettings,
  type TopicSettingName,
} from '../../../../proto/model/topic-settings.ts';
import type { BrokerConfig } from '../../../api/admin/admin-api.ts';

export type ConfigEntry = ElementOf<
  ElementOf<ResponseOf<typeof describeConfigsApi>['results']>['configs']
> & { readonly name: string };

const sources = { topic: 1, broker: 2, allBrokers: 3, startup: 4, default: 5, group: 8 } as const;
const configTypes = { boolean: 1, string: 2, int: 3, long: 5, list: 7 } as const;

interface Synonym {
  readonly name: string;
  readonly value: string | undefined;
  readonly source: number;
}

/** The broker settings that hold the defaults of topic settings in Kafka. */
const brokerNames: ReadonlyMap<string, string> = new Map<TopicSettingName, string>([
  ['cleanup.policy', 'log.cleanup.policy'],
  ['compression.type', 'compression.type'],
  ['delete.retention.ms', 'log.cleaner.delete.retention.ms'],
  ['max.message.bytes', 'message.max.bytes'],
  ['message.timestamp.type', 'log.message.timestamp.type'],
  ['min.cleanable.dirty.ratio', 'log.cleaner.min.cleanable.ratio'],
  ['min.compaction.lag.ms', 'log.cleaner.min.compaction.lag.ms'],
  ['min.insync.replicas', 'min.insync.replicas'],
  ['replica.lag.time.max.ms', 'replica.lag.time.max.ms'],
  ['retention.bytes', 'log.retention.bytes'],
  ['retention.ms', 'log.retention.ms'],
  ['segment.bytes', 'log.segment.bytes'],
  ['segment.ms', 'log.roll.ms'],
  ['unclean.leader.election.enable', 'unclean.leader.election.enable'],
]);

/** Kafka's names for node settings, which are listed in addition to their own. */
const nodeSettingAliases = new Map([
  ['auto-create-topics', ['auto.create.topics.enable']],
  ['data', ['log.dirs']],
  ['node-id', ['node.id', 'broker.id']],
  ['rack', ['broker.rack']],
  ['roles', ['process.roles']],
  ['session-ms', ['broker.session.timeout.ms']],
]);

/** Most settings of most topics have their default, so a response shares these entries. */
const defaultTopicEntries = new Map(
  acceptedTopicSettings.map((setting) => [setting, topicEntry(setting, undefined)]),
);

export function topicConfigEntries(topic: {
  readonly config: ReadonlyMap<string, string>;
  readonly replicas: number;
}): ConfigEntry[] {
  return Array.from(defaultTopicEntries, ([setting, defaultEntry]) => {
    const value = topic.config.get(setting.name);
    if (setting.name === 'min.insync.replicas' && topic.replicas === 1)
      return topicEntry({ ...setting, default: '1' }, value);
    return value === undefined ? defaultEntry : topicEntry(setting, value);
  });
}

function topicEntry(setting: SettingDefinition, value: string | undefined): ConfigEntry {
  const { name } = setting;
  return entry(setting, [
    { name, value, source: sources.topic },
    { name: brokerNames.get(name) ?? name, value: setting.default, source: sources.default },
  ]);
}

const defaultGroupEntries = new Map(
  [...groupSettings, ...queueSettings].map((setting) => [setting, groupEntry(setting, undefined)]),
);

export function groupConfigEntries(config: ReadonlyMap<string, string>): ConfigEntry[] {
  return Array.from(defaultGroupEntries, ([setting, defaultEntry]) =>
    config.has(setting.name) ? groupEntry(setting, config.get(setting.name)) : defaultEntry,
  );
}

function groupEntry(setting: SettingDefinition, value: string | undefined): ConfigEntry {
  const { name } = setting;
  return entry(setting, [
    { name, value, source: sources.group },
    { name, value: setting.default, source: sources.default },
  ]);
}

/** The dynamic settings that have been set for all brokers. */
export function sharedConfigEntries({ shared }: BrokerConfig): ConfigEntry[] {
  return dynamicEntries({ own: new Map(), shared }).filter(({ name }) => shared.has(name));
}

export function brokerConfigEntries(
  config: BrokerConfig,
  replicationFactor: number,
): ConfigEntry[] {
  const topicDefaults = topicConfigEntries({
    config: new Map(),
    replicas: replicationFactor,
  }).flatMap((topicDefault) => {
    const name = brokerNames.get(topicDefault.name);
    return name === undefined ? [] : [{ ...topicDefault, name, readOnly: true }];
  });
  // Debezium, ksqlDB and web consoles read these before they create or delete topics.
  const builtIn = [
    {
      name: 'default.replication.factor',
      value: String(replicationFactor),
      description: 'Replicas of a topic that is created without a replication factor.',
    },
    {
      name: 'num.partitions',
      value: '1',
      description: 'Partitions of a topic that is created without a count.',
    },
    { name: 'delete.topic.enable', value: 'true', description: 'Topics can be deleted.' },
  ].map((setting) => ({ ...setting, isDefault: true }));
  const startup = config.settings.flatMap((setting) => [
    setting,
    ...(nodeSettingAliases.get(setting.name) ?? []).map((name) => ({ ...setting, name })),
  ]);
  return [
    ...dynamicEntries(config),
    ...topicDefaults,
    ...[...builtIn, ...startup].map(readOnlyEntry),
  ];
}

function dynamicEntries({ own, shared }: Pick<BrokerConfig, 'own' | 'shared'>): ConfigEntry[] {
  return brokerSettings.map((setting) => {
    const { name } = setting;
    return entry(setting, [
      { name, value: own.get(name), source: sources.broker },
      { name, value: shared.get(name), source: sources.allBrokers },
      { name, value: setting.default, source: sources.default },
    ]);
  });
}

function readOnlyEntry({ name, value, isDefault, description }: SettingDescription): ConfigEntry {
  const source = isDefault ? sources.default : sources.startup;
  return {
    name,
    value,
    readOnly: true,
    configSource: source,
    synonyms: [{ name, value, source }],
    configType: configTypes.string,
    documentation: description,
  };
}

function entry(setting: SettingDefinition, candidates: readonly Synonym[]): ConfigEntry {
  const synonyms = candidates.filter(({ value }) => value !== undefined);
  return {
    name: setting.name,
    value: synonyms[0]?.value,
    configSource: synonyms[0]?.source ?? sources.default,
    synonyms,
    configType: configType(setting),
    documentation: setting.description,
  };
}

function configType({ type, isList }: SettingDefinition): number {
  if (isList === true) return configTypes.list;
  if (type.kind === 'integer') return type.max < 2 ** 31 ? configTypes.int : configTypes.long;
  return type.kind === 'boolean' ? configTypes.boolean : configTypes.string;
}

/** Converts the settings of a request. Kafka allows spaces around values and list items. */
export function decodeSettings(
  configs: readonly { readonly name: string; readonly value: string | null }[],
): Map<string, string> {
  return new Map(
    configs.map(({ name, value }) => {
      if (value === null)
        throw new HighwaterError('INVALID_CONFIG', `setting ${name} has no value`);
      const isList = acceptedTopicSettings.some(
        (setting) => setting.name === name && setting.isList === true,
      );
      return [name, isList ? listItems(value).join(',') : value.trim()];
    }),
  );
}
