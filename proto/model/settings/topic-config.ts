/** Topic settings as typed objects, and their conversion to and from the strings that brokers store. */

import { maxInt64, parseSetting } from './setting.ts';
import type { InheritableSettingName } from './topic-defaults.ts';
import {
  acceptedTopicSettings,
  type TopicSettingName,
  type TopicSettingValue,
  type topicSettings,
} from './topic-settings.ts';
import { encodeSetting, type QuantityFor } from './units.ts';

/** Adds the other spellings of a value, so that `2` and `'2'` are interchangeable. */
export type SettingInput<Value> = Value extends number
  ? number | bigint | `${number}`
  : Value extends boolean
    ? Value | `${Value}`
    : Value extends `${infer Parsed extends number | boolean}`
      ? Value | Parsed
      : Value;

/**
 * Topic settings to apply, such as `{ 'retention.ms': '7d', 'cleanup.policy': 'compact' }`. Numbers
 * and booleans may also be strings, and `undefined` stands for the default. Brokers check the ranges.
 */
export type TopicConfig = {
  readonly [Name in TopicSettingName]?:
    | SettingInput<TopicSettingValue<Name>>
    | QuantityFor<Name>
    | undefined;
};

/** Cluster-wide defaults for topics. `undefined` stands for the built-in default. */
export type TopicDefaults = Pick<TopicConfig, InheritableSettingName> & {
  /** Partitions of a topic that is created without a count. */
  readonly 'num.partitions'?: number | undefined;
  /** Replicas of a topic that is created without a replication factor. */
  readonly 'default.replication.factor'?: number | undefined;
};

/**
 * The parsed settings that were set for a topic. Numbers are capped at `Number.MAX_SAFE_INTEGER`, which
 * is written back as Kafka's "unlimited", 2^63 - 1.
 */
export type ExplicitTopicConfig = { readonly [Name in TopicSettingName]?: TopicSettingValue<Name> };

/** The parsed settings of a topic, with the defaults of those that change how it works. */
export type EffectiveTopicConfig = ExplicitTopicConfig & {
  readonly [Name in (typeof topicSettings)[number]['name']]: TopicSettingValue<Name>;
};

/** Converts settings to strings, and leaves out those that are undefined. */
export function encodeTopicConfig(config: TopicConfig): Map<string, string> {
  const given = Object.entries(config).filter(([, value]) => value !== undefined);
  return new Map(
    given.map(([name, value]) => [
      name,
      value === Number.MAX_SAFE_INTEGER ? maxInt64 : encodeSetting(name, value),
    ]),
  );
}

/** Parses the settings that a broker has sent. One that this build does not know stays a string. */
export function decodeTopicConfig(
  stored: Iterable<readonly [string, string]>,
): ExplicitTopicConfig {
  return Object.fromEntries(
    Array.from(stored, ([name, text]) => {
      const type = acceptedTopicSettings.find((setting) => setting.name === name)?.type;
      return [name, type === undefined ? text : parseSetting(type, text)];
    }),
  );
}
