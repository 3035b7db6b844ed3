/**
 * The errors of codecs and schemas. They reach logs, traces and dead letters, so they name the field
 * and the rule, but not the value, which may be personal data.
 */
import { isUint8Array } from 'node:util/types';
import { preview, truncate } from '../validation.ts';

export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[];
}

const maxIssues = 5;
const maxIssueLength = 300;

const hidden = '<hidden>';
/** Shorter values reveal little, and would match the wording of the rule. */
const minHiddenLength = 4;
/** How zod, valibot and arktype append the value. A mere type name is kept. */
const quotedValue =
  /(?<=\breceived |\(was )(?!(?:an? )?(?:string|number|boolean|bigint|object|array|null|undefined|missing|NaN)\)?$).*?(?=\)?$)/is;

/** The version of each error that includes the values. It is kept where no logger can find it. */
const revealing = new WeakMap<object, () => Error>();

export function unexpectedValue(expected: string, value: unknown): Error {
  const error = new Error(`expected ${expected}, not ${describeType(value)}`);
  revealing.set(error, () => new Error(`expected ${expected}, not ${preview(value)}`));
  return error;
}

export function schemaError(issues: readonly Issue[], input: unknown): Error {
  // Only the standard's fields are kept, because a validator's own include the input.
  const safe = Array.from(issues, (issue) => {
    const path = keysOf(issue);
    return { path, message: hideValue(issue.message, valueAt(input, path)) };
  });
  const error = issuesError(safe, (path) => path.map(String).join('.'));
  const withValue = (path: readonly PropertyKey[]): string =>
    `${path.length > 0 ? `${path.map(String).join('.')} = ` : ''}${preview(valueAt(input, path))}`;
  revealing.set(error, () => issuesError(issues, withValue));
  return error;
}

/** Returns the error with the offending values in it, if this module had left them out. */
export function revealValues(error: unknown): unknown {
  return (Error.isError(error) ? revealing.get(error)?.() : undefined) ?? error;
}

/** Whether a codec or a schema says that the record is not at fault. */
export function isTemporary(error: unknown): boolean {
  return (error as { readonly retriable?: unknown } | undefined)?.retriable === true;
}

function issuesError(
  issues: readonly Issue[],
  label: (path: readonly PropertyKey[]) => string,
): Error {
  const texts = [...issues]
    .slice(0, maxIssues)
    .map((issue) =>
      truncate([label(keysOf(issue)), issue.message].filter(Boolean).join(': '), maxIssueLength),
    );
  if (issues.length > maxIssues) texts.push(`and ${issues.length - maxIssues} more`);
  return Object.assign(new Error(texts.join('; ')), { issues });
}

export function keysOf({ path = [] }: Issue): PropertyKey[] {
  return Array.from(path, (step) => (typeof step === 'object' ? step.key : step));
}

export function valueAt(input: unknown, path: readonly PropertyKey[]): unknown {
  let found = input;
  for (const key of path) found = (found as Record<PropertyKey, unknown> | undefined)?.[key];
  return found;
}

/** Removes a value from a validator's message. For an object or list, that covers all that it contains. */
function hideValue(message: string, value: unknown): string {
  let text = message;
  const values = new Set([value]);
  for (const each of values) {
    if (typeof each === 'object' && each !== null)
      for (const inner of Object.values(each)) values.add(inner);
    if (typeof each !== 'string' && typeof each !== 'number') continue;
    if (typeof each === 'string') text = text.replaceAll(JSON.stringify(each), hidden);
    if (String(each).length >= minHiddenLength) text = text.replaceAll(String(each), hidden);
  }
  return text.replace(quotedValue, hidden);
}

function describeType(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (isUint8Array(value)) return `${value.length} other bytes`;
  if (typeof value === 'string') return `a text of ${value.length} characters`;
  return `a value of type ${Object.prototype.toString.call(value).slice(8, -1)}`;
}
