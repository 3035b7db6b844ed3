/**
 * Presents settings as Kafka does. Each entry lists its candidate values ("synonyms") in order of
 * precedence, and the first one is in effect. Tools use the source to tell what a user has set:
 * MirrorMaker copies only those settings, and Terraform compares only those with its plan.
 */

import type { describeConfigsApi } from '../../../../proto/kafka/messages/admin.ts';
import type { ElementOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { defaultReplicaCount } from '../../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { clusterSettings } from '../../../../proto/model/settings/broker-settings.ts';
import { groupSettings } from '../../../../proto/model/settings/group-settings.ts';
import { queueSettings } from '../../../../proto/model/settings/queue-settings.ts';
import { type SettingDefinition } from '../../../../proto/model/settings/setting.ts';
import {
  brokerSettingName,
  describeTopicSettings,
  noDefaults,
  type TopicConfigSources,
} from '../../../../proto/model/settings/topic-defaults.ts';
import {
  acceptedTopicSettings,
  effectiveMinIsr,
  readTopicSettings,
} from '../../../../proto/model/settings/topic-settings.ts';
import type { BrokerConfig } from '../../../api/admin/admin-api.ts';
import { kafkaBrokerSettings, type ReadOnlySetting } from './broker-settings.ts';

export type ConfigEntry = ElementOf<
  ElementOf<ResponseOf<typeof describeConfigsApi>['results']>['configs']
> & { readonly name: string };

const sources = { topic: 1, broker: 2, allBrokers: 3, startup: 4, default: 5, group: 8 } as const;
const configTypes = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;

interface Synonym {
  readonly name: string;
  readonly value: string | undefined;
  readonly source: number;
}

/** Most settings of most topics are inherited, so a response shares those entries, by name and value. */
const inheritedEntries = new WeakMap<TopicConfigSources['defaults'], Map<string, ConfigEntry>>();

export function topicConfigEntries(topic: TopicConfigSources): ConfigEntry[] {
  const shared = inheritedEntries.getOrInsert(topic.defaults, new Map());
  const described = describeTopicSettings(topic);
  return acceptedTopicSettings.map((setting, index) => {
    if (topic.config.has(setting.name)) return topicEntry(setting, topic);
    const value = described[index]?.value;
    const key = `${index}=${value}`;
    return shared.getOrInsertComputed(key, () => ({
      ...topicEntry(setting, topic),
      value: toKafkaValue(setting, value),
    }));
  });
}

function topicEntry(
  setting: SettingDefinition,
  { config, defaults }: TopicConfigSources,
): ConfigEntry {
  const { name } = setting;
  return entry(setting, [
    { name, value: config.get(name), source: sources.topic },
    { name: brokerSettingName(name), value: defaults.get(name), source: sources.allBrokers },
    { name: brokerSettingName(name), value: setting.default, source: sources.default },
  ]);
}

const defaultGroupEntries = new Map(
  [...groupSettings, ...queueSettings].map((setting) => [setting, groupEntry(setting, undefined)]),
);

export function groupConfigEntries(
  config: ReadonlyMap<string, string>,
  defaults: ReadonlyMap<string, string>,
): ConfigEntry[] {
  return Array.from(defaultGroupEntries, ([setting, defaultEntry]) => {
    const [own, nodeDefault] = [config.get(setting.name), defaults.get(setting.name)];
    if ((own ?? nodeDefault) === undefined) return defaultEntry;
    return groupEntry(
      nodeDefault === undefined ? setting : { ...setting, default: nodeDefault },
      own,
    );
  });
}

function groupEntry(setting: SettingDefinition, value: string | undefined): ConfigEntry {
  const { name } = setting;
  return entry(setting, [
    { name, value, source: sources.group },
    { name, value: setting.default, source: sources.default },
  ]);
}

/** The dynamic settings that have been set for all brokers. */
export function sharedConfigEntries(config: BrokerConfig): ConfigEntry[] {
  return dynamicEntries({ ...config, own: new Map() }).filter(({ name }) =>
    config.shared.has(name),
  );
}

/** A broker's settings. Start-up settings are listed under Kafka's names as well as their own. */
export function brokerConfigEntries(config: BrokerConfig): ConfigEntry[] {
  const readOnly = [...config.settings, ...kafkaBrokerSettings(config)].map(readOnlyEntry);
  // `listeners` exists in both, and tools expect Kafka's syntax.
  const byName = new Map(readOnly.map((setting) => [setting.name, setting]));
  return [...dynamicEntries(config), ...byName.values()];
}

function dynamicEntries({ own, shared, image }: BrokerConfig): ConfigEntry[] {
  const replicas = defaultReplicaCount(image, true);
  // Tools copy these into new topics, so they must suit a small cluster.
  const builtIn = new Map([
    ['default.replication.factor', replicas],
    ['min.insync.replicas', effectiveMinIsr(readTopicSettings(noDefaults), replicas)],
  ]);
  return clusterSettings.map((setting) => {
    const { name } = setting;
    return entry(setting, [
      { name, value: own.get(name), source: sources.broker },
      { name, value: shared.get(name), source: sources.allBrokers },
      { name, value: builtIn.get(name)?.toString() ?? setting.default, source: sources.default },
    ]);
  });
}

function readOnlyEntry({
  name,
  value,
  isDefault,
  description,
  type = 'string',
}: ReadOnlySetting): ConfigEntry {
  const source = isDefault ? sources.default : sources.startup;
  return {
    name,
    value,
    readOnly: true,
    configSource: source,
    synonyms: value === null ? [] : [{ name, value, source }],
    configType: configTypes[type],
    documentation: description,
  };
}

/** Writes a ratio as Java writes a double, such as `1.0` and `1.0E-5`. Tools compare the text. */
function toKafkaValue({ type }: SettingDefinition, value: string | undefined): string | undefined {
  if (type.kind !== 'ratio' || value === undefined) return value;
  const ratio = Number(value);
  const text = ratio > 0 && ratio < 0.001 ? ratio.toExponential().toUpperCase() : String(ratio);
  return text.replace(/^\d(?!\.)/, '$&.0');
}

function entry(setting: SettingDefinition, candidates: readonly Synonym[]): ConfigEntry {
  const synonyms = candidates
    .filter(({ value }) => value !== undefined)
    .map((synonym) => ({ ...synonym, value: toKafkaValue(setting, synonym.value) }));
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
  if (type.kind === 'ratio') return configTypes.double;
  return type.kind === 'boolean' ? configTypes.boolean : configTypes.string;
}

/** Converts the settings of a request. Kafka allows spaces around values. */
export function decodeSettings(
  configs: readonly { readonly name: string; readonly value: string | null }[],
): Map<string, string> {
  return new Map(
    configs.map(({ name, value }) => {
      if (value === null)
        throw new HighwaterError('INVALID_CONFIG', `setting ${name} has no value`);
      return [name, value.trim()];
    }),
  );
}
