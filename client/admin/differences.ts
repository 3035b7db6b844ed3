/** Compares the settings that an application declares with those of an existing topic or queue. */
import type { Topic } from '../../proto/generated/highwater/v1/metadata.ts';
import { targetReplicas } from '../../proto/metadata/eligibility.ts';
import { queueSettings } from '../../proto/model/settings/queue-settings.ts';
import {
  listItems,
  normalizeSetting,
  type SettingDefinition,
} from '../../proto/model/settings/setting.ts';
import { encodeTopicConfig, type TopicConfig } from '../../proto/model/settings/topic-config.ts';
import { describeTopicSettings } from '../../proto/model/settings/topic-defaults.ts';
import { acceptedTopicSettings } from '../../proto/model/settings/topic-settings.ts';
import { optionsBySetting } from './queues/queue-config.ts';

/** A setting whose value in the cluster is not the declared one. */
export interface SettingDifference {
  /** `partitions`, `replicationFactor`, or the stored name of a setting. */
  readonly setting: string;
  /** The value in effect. */
  readonly actual: string;
  /** The value that the application declares. */
  readonly declared: string;
}

interface DeclaredTopic {
  readonly partitions?: number | undefined;
  readonly replicationFactor?: number | undefined;
  readonly config?: TopicConfig | undefined;
}

/** Settings that are not declared are the operator's, so they never differ. */
export function topicDifferences(declared: DeclaredTopic, topic: Topic): SettingDifference[] {
  const [first] = topic.partitions;
  const replicas = first === undefined ? 0 : targetReplicas(first).length;
  const defaults = topic.defaults?.config ?? new Map<string, string>();
  const settings = describeTopicSettings({ config: topic.config, defaults, replicas });
  const actual = new Map<string, string>([
    ['partitions', String(topic.partitions.length)],
    ['replicationFactor', String(replicas)],
    ...settings.map(({ name, value }) => [name, value] as const),
  ]);
  const counts = (['partitions', 'replicationFactor'] as const)
    .filter((name) => declared[name] !== undefined)
    .map((name) => [name, String(declared[name])] as const);
  const config = encodeTopicConfig(declared.config ?? {});
  return compare(acceptedTopicSettings, [...counts, ...config], actual);
}

export function queueDifferences(
  declared: ReadonlyMap<string, string>,
  config: ReadonlyMap<string, string>,
): SettingDifference[] {
  const defaults = queueSettings.map(({ name, default: value = '' }) => [name, value] as const);
  return compare(queueSettings, [...declared], new Map([...defaults, ...config]));
}

export function describeDifference({ setting, actual, declared }: SettingDifference): string {
  const option = optionsBySetting.get(setting);
  const name = option === undefined ? setting : `${option} (${setting})`;
  return `${name} is ${actual || 'not set'}, but is declared as ${declared || 'not set'}`;
}

function compare(
  definitions: readonly SettingDefinition[],
  declaredValues: readonly (readonly [string, string])[],
  actualValues: ReadonlyMap<string, string>,
): SettingDifference[] {
  return declaredValues.flatMap(([setting, declared]) => {
    const actual = actualValues.get(setting) ?? '';
    const definition = definitions.find(({ name }) => name === setting);
    // The order of a list, such as `compact,delete`, has no meaning.
    const canonical = (text: string): string =>
      String(listItems(definition ? normalizeSetting(definition, text) : text).sort());
    return canonical(actual) === canonical(declared) ? [] : { setting, actual, declared };
  });
}
