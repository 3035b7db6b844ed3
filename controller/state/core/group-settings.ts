import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { anonymousName, settingsCharge } from '../../../proto/model/limits/client-state.ts';
import { groupSettings } from '../../../proto/model/settings/group-settings.ts';
import {
  findSetting,
  formatSettingError,
  validateSetting,
} from '../../../proto/model/settings/setting.ts';
import { decided, type Outcome } from './decision.ts';
import {
  checkSettingsQuota,
  diffSettings,
  editSettings,
  invalidEdit,
  type SettingEdits,
} from './settings.ts';

/** Changes the settings of a consumer group. As in Kafka, they exist before and after the group. */
export function decideAlterGroup(
  image: MetadataImage,
  request: SettingEdits & { readonly group: string; readonly owner?: string | undefined },
): Outcome<undefined> {
  const { group } = request;
  const before = image.groupConfigs.get(group);
  const current = before?.config ?? new Map<string, string>();
  const config = editSettings(current, request, groupSettings);
  if ('code' in config) return config;
  for (const name of request.set.keys()) {
    const value = config.get(name) ?? '';
    const setting = findSetting(groupSettings, name, value);
    const error = 'expected' in setting ? setting : validateSetting(setting, value);
    if (error !== undefined) return invalidEdit(name, formatSettingError(error));
  }
  if (diffSettings(current, config) === undefined) return decided(undefined);
  const owner = before?.charge.owner ?? request.owner ?? anonymousName;
  return (
    checkSettingsQuota(image, before?.charge, settingsCharge(owner, group, config)) ??
    decided(undefined, [record('groupConfigChanged', { group, config, owner })])
  );
}
