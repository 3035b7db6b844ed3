/**
 * Setting definitions. Validation, `--help` and the configuration reference are all generated from
 * them, so they cannot disagree.
 */
import { limits } from '../limits/limits.ts';

export type SettingType =
  | {
      readonly kind: 'integer';
      readonly min: number;
      readonly max: number;
      readonly unit?: SettingUnit;
    }
  | { readonly kind: 'choice'; readonly values: readonly string[] }
  | { readonly kind: 'boolean' }
  /** A number from 0 to 1. */
  | { readonly kind: 'ratio' }
  /** `pattern` must match the whole value; `expected` describes it in error messages. */
  | {
      readonly kind: 'text';
      readonly pattern: RegExp;
      readonly expected: string;
      /** Present if the value is a number, or else one of these keywords. */
      readonly numberOr?: readonly string[];
    };

export type SettingUnit = 'ms' | 'bytes' | 'count';

export interface SettingDefinition {
  readonly name: string;
  readonly type: SettingType;
  /** The value used when the setting is not set, if there is one. */
  readonly default: string | undefined;
  readonly description: string;
  /** The value is a comma-separated list. */
  readonly isList?: boolean;
  /** The setting is stored and returned for Kafka's tools, but has no effect. */
  readonly isIgnored?: boolean;
}

/** Definitions by name. Declare a table `as const`, so that types can be derived from it. */
export type SettingTable = Readonly<Record<string, Omit<SettingDefinition, 'name'>>>;

export function listSettings<Table extends SettingTable>(
  table: Table,
): readonly (SettingDefinition & { readonly name: keyof Table })[] {
  return Object.entries(table).map(([name, definition]) => ({ name, ...definition }));
}

/** The result of `parseSetting` for a setting of the given type. */
export type ParsedSetting<Type extends SettingType> = Type extends { kind: 'integer' | 'ratio' }
  ? number
  : Type extends { kind: 'boolean' }
    ? boolean
    : Type extends { values: readonly (infer Choice)[] }
      ? Choice
      : Type extends { numberOr: readonly (infer Keyword)[] }
        ? number | Keyword
        : Type extends { value: infer Only }
          ? Only
          : string;

/** Parses a valid value. Integers are capped at 2^53 - 1, which is as good as unlimited. */
export function parseSetting(type: SettingType, text: string): string | number | boolean {
  if (type.kind === 'integer')
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number(text), Number.MAX_SAFE_INTEGER));
  if (type.kind === 'ratio') return Number(text);
  if (type.kind === 'boolean') return text === 'true';
  return type.kind === 'text' && type.numberOr?.includes(text) === false ? Number(text) : text;
}

/** Kafka's way to say "unlimited". Settings without an upper limit accept values up to this. */
export const maxInt64 = '9223372036854775807';
export const maxInt32 = 2_147_483_647;

/** No valid value is longer, and splitting a huge list would stall the controller. */
const maxValueLength = 256 * 1024;
/** Java's syntax for a double, which allows a type suffix. */
const decimalNumber = /^[+-]?(\d{1,40}(\.\d{0,40})?|\.\d{1,40})(e[+-]?\d{1,3})?[df]?$/i;

/**
 * Rewrites the other spellings that Kafka accepts, such as `False`, `+5`, `.50` and `compact, delete`,
 * in the form that is validated and stored. An invalid value stays invalid.
 */
export function normalizeSetting(
  { type, isList }: Pick<SettingDefinition, 'type' | 'isList'>,
  value: string,
): string {
  if (value.length > maxValueLength) return value;
  if (isList === true) return [...new Set(listItems(value))].join(',');
  if (type.kind === 'text') return value;
  const text = value.trim();
  if (type.kind === 'boolean' && /^(true|false)$/i.test(text)) return text.toLowerCase();
  if (type.kind === 'integer' && /^[+-]?\d{1,40}$/.test(text)) return String(BigInt(text));
  if (type.kind === 'ratio' && decimalNumber.test(text)) return String(Number.parseFloat(text));
  return text;
}

/** Normalizes the values of the known settings, and keeps the others as they are. */
export function normalizeSettings(
  definitions: readonly SettingDefinition[],
  config: ReadonlyMap<string, string>,
): Map<string, string> {
  return new Map(
    Array.from(config, ([name, value]) => {
      const setting = definitions.find((known) => known.name === name);
      return [name, setting === undefined ? value : normalizeSetting(setting, value)];
    }),
  );
}

export function isSameConfig(
  a: ReadonlyMap<string, string>,
  b: ReadonlyMap<string, string>,
): boolean {
  return a.size === b.size && [...a].every(([name, value]) => b.get(name) === value);
}

export function listItems(value = ''): string[] {
  return value
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

/** Looks up a definition by name, or returns the error for an unknown setting. */
export function findSetting(
  definitions: readonly SettingDefinition[],
  name: string,
  value: string,
): SettingDefinition | SettingError {
  return (
    definitions.find((setting) => setting.name === name) ??
    unknownSetting(
      name,
      value,
      definitions.map((setting) => setting.name),
    )
  );
}

/** A setting with its effective value. */
export interface SettingDescription {
  readonly name: string;
  readonly value: string;
  readonly isDefault: boolean;
  /** The default is one that was set for the whole cluster. */
  readonly isClusterDefault?: boolean | undefined;
  /** How the effect differs from the value, such as "not applied". */
  readonly caveat?: string | undefined;
  readonly description: string;
}

/** A rejected setting, with a description of the values that would be valid. */
export interface SettingError {
  readonly name: string;
  readonly value: string;
  readonly expected: string;
}

/** Describes the valid values of a type, for error messages and documentation. */
export function describeSettingType(type: SettingType): string {
  switch (type.kind) {
    case 'integer':
      return `an integer from ${type.min} to ${type.max}${type.unit === undefined ? '' : ` (${type.unit})`}`;
    case 'choice':
      return `one of ${type.values.map((value) => value || 'or empty').join(', ')}`;
    case 'ratio':
      return 'a number from 0 to 1';
    case 'boolean':
      return 'true or false';
    case 'text':
      return type.expected;
  }
}

/** Returns undefined if the value is valid. */
export function validateSetting(
  setting: SettingDefinition,
  value: string,
): SettingError | undefined {
  const bytes = new TextEncoder().encode(value).length;
  if (bytes > limits.maxKafkaStringBytes) {
    const expected = `at most ${limits.maxKafkaStringBytes} bytes, not ${bytes}`;
    return { name: setting.name, value: '…', expected };
  }
  if (isValidSetting(setting.type, value)) return undefined;
  return { name: setting.name, value, expected: describeSettingType(setting.type) };
}

/** Builds the error for an unknown setting name, suggesting similar names. */
export function unknownSetting(
  name: string,
  value: string,
  known: readonly string[],
): SettingError {
  const similar = known.filter((other) => isSimilar(name, other));
  const hint =
    similar.length > 0 ? `did you mean ${similar.join(' or ')}?` : `one of ${known.join(', ')}`;
  // The name may be a misspelling of a setting that holds a secret.
  const shown = /pass|secret/i.test(name) ? '(hidden)' : value;
  return { name, value: shown, expected: `a known setting; ${hint}` };
}

export function formatSettingError(error: SettingError): string {
  return `invalid setting ${error.name}=${JSON.stringify(error.value)}: expected ${error.expected}`;
}

export function isValidSetting(type: SettingType, value: string): boolean {
  switch (type.kind) {
    case 'integer': {
      if (!/^-?\d{1,19}$/.test(value)) return false;
      const max = type.max === Number.MAX_SAFE_INTEGER ? BigInt(maxInt64) : type.max;
      const min = type.min === Number.MIN_SAFE_INTEGER ? -BigInt(maxInt64) - 1n : type.min;
      return BigInt(value) >= min && BigInt(value) <= max;
    }
    case 'ratio':
      return decimalNumber.test(value) && Number(value) >= 0 && Number(value) <= 1;
    case 'choice':
      return type.values.includes(value);
    case 'boolean':
      return value === 'true' || value === 'false';
    case 'text':
      return type.pattern.test(value);
  }
}

/** True if the names are one edit apart or one contains the other, which catches most typos. */
function isSimilar(a: string, b: string): boolean {
  if (a.length > 3 && (b.includes(a) || a.includes(b))) return true;
  if (Math.abs(a.length - b.length) > 1) return false;
  let prefixLength = 0;
  while (prefixLength < a.length && a[prefixLength] === b[prefixLength]) prefixLength++;
  const [restA, restB] = [a.slice(prefixLength), b.slice(prefixLength)];
  return restA.slice(1) === restB || restA === restB.slice(1) || restA.slice(1) === restB.slice(1);
}
