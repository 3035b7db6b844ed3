/** Pairs the topics of the two clusters, and decides which settings carry over. */

import type { TopicId } from '../../../proto/model/ids.ts';
import {
  formatSettingError,
  normalizeSetting,
  type SettingDefinition,
} from '../../../proto/model/settings/setting.ts';
import {
  describeTopicSettings,
  type TopicConfigSources,
} from '../../../proto/model/settings/topic-defaults.ts';
import {
  acceptedTopicSettings,
  readTopicSetting,
  type TopicSettingName,
  validateTopicSetting,
} from '../../../proto/model/settings/topic-settings.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';

export interface SourceTopic {
  readonly name: string;
  /** The IDs of its cluster and of itself, as `CLUSTER_ID/TOPIC_ID`. */
  readonly origin: string;
  readonly topicId: string;
  readonly partitions: number;
  readonly replicas: number;
}

export interface LocalTopic extends TopicConfigSources {
  readonly name: string;
  readonly topicId: TopicId;
  readonly partitions: number;
}

/** A topic and its mirror. */
export interface MirroredTopic {
  readonly state: 'copying' | 'promoting' | 'promoted';
  readonly name: string;
  readonly source: SourceTopic;
  readonly local: LocalTopic;
}

export type TopicPair =
  | MirroredTopic
  | { readonly state: 'new'; readonly name: string; readonly source: SourceTopic }
  | { readonly state: 'stopped'; readonly name: string; readonly problem: string };

/** The operator's choices that a promotion must honour too. */
export interface CopyChoices {
  readonly overrides: ReadonlyMap<string, string>;
  readonly copiesAcls: boolean;
}

/** What a mirror records in `mirrored.from`. */
export interface Mark extends CopyChoices {
  readonly origin: string;
  /** The ID of the source cluster. */
  readonly sourceId: string;
}

/** Names the overridden settings. Their values are the topic's. */
export function formatMark(origin: string, { overrides, copiesAcls }: CopyChoices): string {
  const choices = [...(copiesAcls ? ['acls'] : []), ...[...overrides.keys()].sort()];
  return choices.length === 0 ? origin : `${origin}@${choices.join()}`;
}

export function readMark({ config }: LocalTopic): Mark {
  const text = readTopicSetting(config, 'mirrored.from');
  const [, origin = '', sourceId = '', list = ''] = /^((.*)\/[\w-]+)(?:@(.*))?$/.exec(text) ?? [];
  const choices = list.split(',');
  const overrides = new Map([...config].filter(([name]) => choices.includes(name)));
  return { origin, sourceId, overrides, copiesAcls: choices.includes('acls') };
}

export function isMirror({ config }: LocalTopic): boolean {
  return topicState(readTopicSetting(config, 'guard.lock')).kind === 'mirroring';
}

/**
 * A local topic gets records only if it was created for this very source (rule mirror-owns-its-topics).
 * Sorted by name.
 */
export function pairTopics(
  sources: readonly SourceTopic[],
  locals: readonly LocalTopic[],
): TopicPair[] {
  const byName = new Map(locals.map((topic) => [topic.name, topic]));
  const names = new Set(sources.map(({ name }) => name));
  const orphans = locals.filter((topic) => isMirror(topic) && !names.has(topic.name));
  return [
    ...sources.map((source) => pair(source, byName.get(source.name))),
    ...orphans.map(({ name }) =>
      stopped(
        name,
        'the source has no such topic any more. Delete the topic here, or promote it with --force',
      ),
    ),
  ].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function pair(source: SourceTopic, local: LocalTopic | undefined): TopicPair {
  const { name, origin } = source;
  if (local === undefined) return { state: 'new', name, source };
  const known = readMark(local).origin;
  const here = topicState(readTopicSetting(local.config, 'guard.lock'));
  if (here.kind === 'restoring') return stopped(name, 'it is being restored here');
  if (known !== origin)
    return stopped(
      name,
      here.kind === 'mirroring'
        ? `the source was recreated, or is another cluster: its IDs are ${origin}, but the mirror is of ${known}. Delete the topic here to copy it afresh`
        : 'this cluster already has a topic of that name, which is never overwritten. Delete it, or leave it out with --exclude',
    );
  const state = here.kind === 'mirroring' ? here.phase : 'promoted';
  return { state, name, source, local };
}

function stopped(name: string, reason: string): TopicPair {
  return { state: 'stopped', name, problem: `topic "${name}" is not copied, because ${reason}` };
}

/** The effective value of a setting on the source. */
export interface SourceSetting {
  readonly name: string;
  readonly value: string;
  readonly setBy: 'topic' | 'broker' | 'default';
}

export interface SettingsPlan {
  /** What to set on the mirror. */
  readonly changes: ReadonlyMap<string, string>;
  /** Settings that someone has chosen, but that do not carry over. */
  readonly omitted: readonly string[];
  /** Values that Highwater refuses. The topic is not mirrored until they are overridden. */
  readonly refused: readonly string[];
}

export interface SettingsOptions {
  readonly overrides: ReadonlyMap<string, string>;
  /** Set for a new topic in a cluster with a bucket. Later changes of tiering are left to the operator. */
  readonly copiesTiering: boolean;
}

/** These refer to the source's brokers, locks or history. */
const localSettings: ReadonlySet<string> = new Set<TopicSettingName>([
  'follower.replication.throttled.replicas',
  'leader.replication.throttled.replicas',
  'remote.log.copy.disable',
  'remote.log.delete.on.disable',
  'guard.lock',
  'restored.from',
  'mirrored.from',
]);
const tieringSettings: ReadonlySet<string> = new Set<TopicSettingName>([
  'remote.storage.enable',
  'local.retention.ms',
  'local.retention.bytes',
]);
/** Unless someone has chosen a value on the source, this cluster's default is the better one. */
const ownDefaults: ReadonlySet<string> = new Set<TopicSettingName>([
  'segment.bytes',
  'min.insync.replicas',
]);
const definitions = new Map<string, SettingDefinition>(
  acceptedTopicSettings.map((setting) => [setting.name, setting]),
);

/** Copies effective values, so that a broker-wide retention is not replaced by this cluster's default. */
export function planSettings(
  settings: readonly SourceSetting[],
  local: TopicConfigSources,
  { overrides, copiesTiering }: SettingsOptions,
): SettingsPlan {
  const current = new Map(describeTopicSettings(local).map(({ name, value }) => [name, value]));
  const changes = new Map(
    [...overrides].filter(([name, value]) => local.config.get(name) !== value),
  );
  const [omitted, refused]: [string[], string[]] = [[], []];
  for (const { name, value: text, setBy } of settings) {
    const definition = definitions.get(name);
    const isLocal = localSettings.has(name) || (tieringSettings.has(name) && !copiesTiering);
    const isTuning =
      setBy === 'default' && (definition?.isIgnored === true || ownDefaults.has(name));
    if (overrides.has(name) || isTuning) continue;
    if (definition === undefined || isLocal) {
      if (setBy !== 'default') omitted.push(`${name}=${text}`);
      continue;
    }
    const value =
      name === 'min.insync.replicas'
        ? String(Math.min(Number(text), local.replicas))
        : normalizeSetting(definition, text);
    const error = validateTopicSetting(name, value);
    if (error !== undefined) refused.push(formatSettingError(error));
    else if (value !== current.get(name) || (setBy === 'topic' && !local.config.has(name)))
      changes.set(name, value);
  }
  return { changes, omitted, refused };
}
