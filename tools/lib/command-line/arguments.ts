/** Parses command-line arguments and their values. Anything ambiguous is a `UsageError`. */

import { parseArgs } from 'node:util';
import type { ReadStart } from '../../../client/reader/reader-options.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { nearestWord } from '../../../proto/model/primitives/nearest-word.ts';
import { parseQuantity } from '../../../proto/model/settings/units.ts';
import {
  type Command,
  type CommandContext,
  type CommandOption,
  commandClock,
  UsageError,
} from './command.ts';
import { toBaseUnit } from './units.ts';

/** Options accepted by every command. */
export const commonOptions: readonly CommandOption[] = [
  { name: 'json', description: 'Print one JSON value per line instead of tables.' },
  { name: 'help', short: 'h', description: 'Print this help.' },
];

export interface ParsedArguments {
  readonly positionals: readonly string[];
  readonly values: ReadonlyMap<string, readonly string[]>;
}

/** Parses the arguments that follow the command name. */
export function parseArguments(command: Command, args: readonly string[]): ParsedArguments {
  const options = [...command.options, ...commonOptions];
  const { tokens } = parseArgs({
    args: [...args],
    allowPositionals: true,
    strict: false,
    tokens: true,
    options: Object.fromEntries(
      options.map((option) => [
        option.name,
        {
          type: option.value === undefined ? 'boolean' : 'string',
          multiple: true,
          ...(option.short === undefined ? {} : { short: option.short }),
        },
      ]),
    ),
  });
  const values = new Map<string, string[]>();
  const positionals: string[] = [];
  for (const token of tokens) {
    if (token.kind === 'positional') positionals.push(token.value);
    if (token.kind !== 'option') continue;
    const option = options.find((candidate) => candidate.name === token.name);
    if (option === undefined)
      throw new UsageError(`unknown option ${token.rawName}${suggestOption(token.name, options)}`);
    if (token.inlineValue === false) rejectOptionAsValue(option, token.value, options);
    values.set(option.name, [...(values.get(option.name) ?? []), optionValue(option, token.value)]);
  }
  checkCounts(command, options, positionals, values);
  return { positionals, values };
}

/**
 * Rejects a value that is itself an option. Otherwise `--token $EMPTY --dry-run` would consume
 * `--dry-run` as the token and apply the change for real.
 */
function rejectOptionAsValue(
  option: CommandOption,
  value: string,
  options: readonly CommandOption[],
): void {
  const [arg] = value.split('=');
  const isOption = options.some(
    ({ name, short }) => arg === `--${name}` || (short !== undefined && arg === `-${short}`),
  );
  if (isOption)
    throw new UsageError(
      `--${option.name} requires a value (${option.value}) but is followed by the option ${arg}. To pass it as the value, write --${option.name}=${value}`,
    );
}

function optionValue(option: CommandOption, value: string | undefined): string {
  if (option.value === undefined) {
    if (value !== undefined) throw new UsageError(`--${option.name} takes no value`);
    return 'true';
  }
  if (value === undefined)
    throw new UsageError(`--${option.name} requires a value (${option.value})`);
  return value;
}

function checkCounts(
  command: Command,
  options: readonly CommandOption[],
  positionals: readonly string[],
  values: ReadonlyMap<string, readonly string[]>,
): void {
  for (const option of options) {
    const count = values.get(option.name)?.length ?? 0;
    if (count > 1 && option.repeated !== true)
      throw new UsageError(`--${option.name} was given ${count} times, but is allowed only once`);
  }
  if (values.has('help')) return;
  const names = command.positionals ?? [];
  const required = names.filter((name) => name.startsWith('<'));
  const missing = required[positionals.length];
  if (missing !== undefined) throw new UsageError(`missing argument ${missing}`);
  const isVariadic = names.at(-1)?.includes('...') ?? false;
  if (positionals.length > names.length && !isVariadic) {
    throw new UsageError(`unexpected argument ${JSON.stringify(positionals[names.length])}`);
  }
}

function suggestOption(name: string, options: readonly CommandOption[]): string {
  const suggestion = nearestWord(
    name,
    options.map((option) => option.name),
  );
  return suggestion === undefined ? '' : `. Did you mean --${suggestion}?`;
}

/** Returns an integer option that must be at least `min`, or undefined if it is not set. */
export function integerOption(
  context: CommandContext,
  name: string,
  min: number,
): number | undefined {
  const text = context.option(name);
  return text === undefined ? undefined : parseInteger(text, `--${name}`, min);
}

/** Returns a duration such as `30s` in milliseconds, or undefined if the option is not set. */
export function durationOption(context: CommandContext, name: string): number | undefined {
  const text = context.option(name);
  const label = `--${name}`;
  return text === undefined ? undefined : parseInteger(toBaseUnit(text, 'ms', label), label, 0);
}

/** Returns an option that must be one of `choices`, or undefined if it is not set. */
export function choiceOption<Choice extends string>(
  context: CommandContext,
  name: string,
  choices: readonly Choice[],
): Choice | undefined {
  const text = context.option(name);
  return text === undefined ? undefined : parseChoice(text, `--${name}`, choices);
}

export function parseChoice<Choice extends string>(
  text: string,
  label: string,
  choices: readonly Choice[],
): Choice {
  const found = choices.find((choice) => choice === text);
  if (found !== undefined) return found;
  throw new UsageError(`${label} ${JSON.stringify(text)}: expected one of ${choices.join(', ')}`);
}

/** Parses the first positional argument as a node ID. */
export function nodeArgument(context: CommandContext): number {
  return parseNodeId(context.positionals[0] ?? '', 'node');
}

/** Parses the first positional argument as `topic/partition`. */
export function partitionArgument(context: CommandContext): TopicPartition {
  const [arg = ''] = context.positionals;
  const separator = arg.lastIndexOf('/');
  if (separator < 1) throw new UsageError(`${JSON.stringify(arg)}: expected topic/partition`);
  return {
    topic: arg.slice(0, separator),
    partition: parseInteger(arg.slice(separator + 1), 'partition', 0),
  };
}

/** Parses an integer of at least `min`. `label` names the argument in the error message. */
export function parseInteger(text: string, label: string, min: number): number {
  const value = Number(text);
  if (!/^\d{1,16}$/.test(text) || !Number.isSafeInteger(value) || value < min)
    throw new UsageError(
      `${label} ${JSON.stringify(text)}: expected an integer of at least ${min}`,
    );
  return value;
}

/** Parses an integer from 1 to `max`. */
export function parseBoundedInteger(text: string, label: string, max: number): number {
  const value = parseInteger(text, label, 1);
  if (value <= max) return value;
  throw new UsageError(`${label} "${text}": expected an integer from 1 to ${max}`);
}

/** Parses a node ID. A larger number would wrap to 32 bits in a request and hit another node. */
export function parseNodeId(text: string, label: string): number {
  return parseBoundedInteger(text, label, limits.maxNodeId);
}

/** Parses comma-separated node IDs. */
export function parseNodeList(arg: string, label: string): number[] {
  return arg.split(',').map((node) => parseNodeId(node, label));
}

/** Parses NAME=VALUE arguments, keeping duplicate names. */
export function parsePairs(args: readonly string[], label: string): [string, string][] {
  return args.map((arg) => {
    const separator = arg.indexOf('=');
    if (separator < 1) throw new UsageError(`${label} ${JSON.stringify(arg)}: expected NAME=VALUE`);
    return [arg.slice(0, separator), arg.slice(separator + 1)];
  });
}

/** The position grammar of `consume` and `group reset`, for help and error messages. */
export const positionGrammar =
  'earliest, latest, an offset, -N (N before the end), a time ago such as -1h, or a time such as 2026-01-31T12:00:00Z';

/** A `ReadStart` whose time is a number. */
export type Position = Exclude<ReadStart, { timestamp: unknown }> | { readonly timestamp: number };

/** Returns a position in the log, or undefined if the option is not set. */
export function positionOption(context: CommandContext, name: string): Position | undefined {
  const text = context.option(name);
  if (text === undefined) return undefined;
  const position = parsePosition(text, commandClock(context).wall());
  if (position !== undefined) return position;
  throw new UsageError(`--${name} ${JSON.stringify(text)}: expected ${positionGrammar}`);
}

/** Also accepts the explicit forms `last:COUNT`, `time:EPOCH_MS` and `time:ISO`. */
export function parsePosition(text: string, nowMs: number): Position | undefined {
  if (text === 'earliest' || text === 'latest') return text;
  if (/^\d{1,16}$/.test(text)) return { offset: BigInt(text) };
  const last = /^(?:-|last:)(\d{1,15})$/.exec(text)?.[1];
  if (last !== undefined) return { last: Number(last) };
  const agoMs = text.startsWith('-') ? parseQuantity(text.slice(1), 'ms') : undefined;
  if (agoMs !== undefined) return { timestamp: Math.max(0, Math.floor(nowMs - agoMs)) };
  const time = text.replace(/^time:/, '');
  const timestamp = /^\d{1,15}$/.test(time) ? Number(time) : parseTimestamp(time);
  return timestamp === undefined ? undefined : { timestamp };
}

const iso8601 = /^(\d{4}-\d{2}-\d{2})([T ]\d{2}:\d{2}(:\d{2}(\.\d+)?)?(Z|[+-]\d{2}:?\d{2})?)?$/;

/**
 * Parses ISO 8601 into epoch milliseconds, or returns undefined. `Date.parse` alone is too lenient:
 * it finds a date in `last:10`, reads `01.02.` as January 2, and rolls February 31 into March.
 */
export function parseTimestamp(text: string): number | undefined {
  const day = iso8601.exec(text)?.[1] ?? '';
  const midnight = Date.parse(day);
  if (Number.isNaN(midnight) || !new Date(midnight).toISOString().startsWith(day)) return undefined;
  const time = Date.parse(text.replace(' ', 'T'));
  return time >= 0 ? time : undefined;
}
