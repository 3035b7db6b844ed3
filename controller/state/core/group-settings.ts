import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { groupSettings } from '../../../proto/model/group-settings.ts';
import { limits } from '../../../proto/model/limits.ts';
import { findSetting, formatSettingError, validateSetting } from '../../../proto/model/setting.ts';
import { decided, type Outcome, rejected } from './decision.ts';
import { diffSettings, editSettings, invalidEdit, type SettingEdits } from './settings.ts';

/** Changes the settings of a consumer group. As in Kafka, they exist before and after the group. */
export function decideAlterGroup(
  { groupConfigs }: MetadataImage,
  request: SettingEdits & { readonly group: string },
): Outcome<undefined> {
  const { group } = request;
  const current = groupConfigs.get(group) ?? new Map<string, string>();
  const config = editSettings(current, request, groupSettings);
  if ('code' in config) return config;
  for (const name of request.set.keys()) {
    const value = config.get(name) ?? '';
    const setting = findSetting(groupSettings, name, value);
    const error = 'expected' in setting ? setting : validateSetting(setting, value);
    if (error !== undefined) return invalidEdit(name, formatSettingError(error));
  }
  if (diffSettings(current, config) === undefined) return decided(undefined);
  if (current.size === 0 && groupConfigs.size >= limits.maxConfiguredGroups)
    return rejected(
      'INVALID_REQUEST',
      `cannot configure group "${group}": ${limits.maxConfiguredGroups} groups have settings, which is the limit; reset those of unused groups`,
    );
  return decided(undefined, [record('groupConfigChanged', { group, config })]);
}
