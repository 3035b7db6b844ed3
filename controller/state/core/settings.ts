/** Edits to the settings of topics, queues and brokers. */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { settingsPool } from '../../../proto/metadata/state-pool.ts';
import type { StateCharge } from '../../../proto/model/limits/client-state.ts';
import {
  findSetting,
  formatSettingError,
  listItems,
  normalizeSettings,
  type SettingDefinition,
} from '../../../proto/model/settings/setting.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import { type Rejection, rejected } from './decision.ts';

/** The fields are documented on `AlterTopicRequest`. */
export interface SettingEdits {
  readonly set: ReadonlyMap<string, string>;
  readonly reset: readonly string[];
  readonly resetOthers?: boolean | undefined;
  readonly lists?: Readonly<Record<'append' | 'subtract', ReadonlyMap<string, string>>> | undefined;
}

/** Returns the edited settings, which the caller validates. An unset list starts from `defaults`. */
export function editSettings(
  current: ReadonlyMap<string, string>,
  { set, reset, resetOthers, lists }: SettingEdits,
  definitions: readonly SettingDefinition[],
  defaults?: ReadonlyMap<string, string>,
): Map<string, string> | Rejection {
  const config = new Map([
    ...(resetOthers === true ? copyMarks(current) : current),
    ...normalizeSettings(definitions, set),
  ]);
  for (const name of reset) {
    if (set.has(name)) return invalidEdit(name, `setting ${name} is both set and reset`);
    const setting = findSetting(definitions, name, '');
    // A setting from a newer version is unknown here, but can still be removed.
    if ('expected' in setting && !current.has(name))
      return invalidEdit(name, formatSettingError(setting));
    config.delete(name);
  }
  for (const name of [...(lists?.append.keys() ?? []), ...(lists?.subtract.keys() ?? [])]) {
    const setting = findSetting(definitions, name, '');
    if ('expected' in setting) return invalidEdit(name, formatSettingError(setting));
    if (setting.isList !== true)
      return invalidEdit(name, `cannot append to or subtract from ${name}, which is not a list`);
    const items = new Set([
      ...listItems(config.get(name) ?? defaults?.get(name) ?? setting.default),
      ...listItems(lists?.append.get(name)),
    ]);
    for (const item of listItems(lists?.subtract.get(name))) items.delete(item);
    config.set(name, [...items].join(','));
  }
  return config;
}

export function invalidEdit(name: string, message: string): Rejection {
  return rejected('INVALID_CONFIG', message, { setting: name.slice(0, 255) });
}

/** Summarizes a change for the event journal. Undefined if the settings are equal. */
export function diffSettings(
  before: ReadonlyMap<string, string>,
  after: ReadonlyMap<string, string>,
): { readonly set: string; readonly reset: string } | undefined {
  const set = formatSettings([...after].filter(([name, value]) => before.get(name) !== value));
  const reset = [...before.keys()].filter((name) => !after.has(name)).join(' ');
  return set === '' && reset === '' ? undefined : { set, reset };
}

/** Replica lists can be far too long for an event. */
const maxShownValueLength = 100;

export function formatSettings(config: Iterable<readonly [string, string]>): string {
  return Array.from(config, ([name, value]) =>
    value.length > maxShownValueLength
      ? `${name}=${value.slice(0, maxShownValueLength)}…`
      : `${name}=${value}`,
  ).join(' ');
}

/** Rejects settings of a queue or group that grow beyond their owner's state quota. */
export function checkSettingsQuota(
  image: MetadataImage,
  before: StateCharge | undefined,
  after: StateCharge,
): Rejection | undefined {
  const error = settingsPool(image).refusal(
    after.owner,
    after.bytes - (before?.bytes ?? 0),
    before === undefined ? 'new' : 'more',
  );
  return error && rejected(error.code, error.message, error.details);
}

/** A tool that replaces all settings must not open a topic that is being restored or mirrored. */
function copyMarks(config: ReadonlyMap<string, string>): (readonly [string, string])[] {
  const { kind } = topicState(config.get('guard.lock'));
  if (kind === 'open' || kind === 'locked') return [];
  return [...config].filter(([name]) =>
    ['guard.lock', 'restored.from', 'mirrored.from'].includes(name),
  );
}
