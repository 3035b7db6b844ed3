/** Parses `--config` and `--reset`, and prints settings. */
import type {
  SettingDefinition,
  SettingDescription,
} from '../../../proto/model/settings/setting.ts';
import { parsePairs } from './arguments.ts';
import { type CommandContext, type CommandOption, UsageError } from './command.ts';
import { toBaseUnit } from './units.ts';

/** The option that `parseSettings` reads. */
export function configOption(description: string): CommandOption {
  return {
    name: 'config',
    short: 'c',
    value: 'NAME=VALUE',
    repeated: true,
    description: `${description} Repeatable.`,
  };
}

export const resetSettingOption: CommandOption = {
  name: 'reset',
  value: 'NAME',
  description: 'Reset a setting to its default. Repeatable.',
  repeated: true,
};

/** Rejects duplicates instead of letting the last one win: a wrong retention deletes data. */
export function parseSettings(
  context: CommandContext,
  definitions: readonly SettingDefinition[],
): [string, string][] {
  const pairs = parsePairs(context.options('config'), '--config');
  const duplicate = pairs.find(
    ([name], index) => pairs.findIndex(([other]) => other === name) < index,
  );
  if (duplicate !== undefined) throw new UsageError(`--config sets ${duplicate[0]} more than once`);
  return pairs.map(([name, value]) => {
    const type = definitions.find((setting) => setting.name === name)?.type;
    const unit = type?.kind === 'integer' ? type.unit : undefined;
    return [
      name,
      unit === 'ms' || unit === 'bytes' ? toBaseUnit(value, unit, `--config ${name}`) : value,
    ];
  });
}

/**
 * Combines `--config` and `--reset`. A conflict must be caught here, because the admin API takes one
 * value per setting and the controller would never see it.
 */
export function parseSettingChanges(
  context: CommandContext,
  definitions: readonly SettingDefinition[],
): Record<string, string | undefined> {
  const set = parseSettings(context, definitions);
  const reset = context.options('reset');
  const both = set.find(([setting]) => reset.includes(setting));
  if (both !== undefined)
    throw new UsageError(`${both[0]} cannot be used in both --config and --reset`);
  return Object.fromEntries([...set, ...reset.map((setting) => [setting, undefined] as const)]);
}

/** Prints each setting's value and source, and any caveats. */
export function printSettings(
  { output }: CommandContext,
  owner: 'topic' | 'group',
  settings: readonly Omit<SettingDescription, 'description'>[],
): void {
  const hasCaveats = settings.some(({ caveat }) => caveat !== undefined);
  output.rows(
    ['setting', 'value', 'source', ...(hasCaveats ? (['caveat'] as const) : [])],
    settings.map(({ name: setting, value, isDefault, isClusterDefault, caveat }) => {
      const origin = isClusterDefault ? 'cluster' : 'default';
      return { setting, value, source: isDefault ? origin : owner, default: isDefault, caveat };
    }),
  );
}
