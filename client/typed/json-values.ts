/** The values that JSON does not carry as they are. A date is restored, and the others are refused. */
import { isDate } from 'node:util/types';
import { type Issue, keysOf, schemaError, valueAt } from './value-errors.ts';

type Fields = Record<PropertyKey, unknown>;

const isoDate = /^(\d{4}|[+-]\d{6})-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
/** Only a circular value is this deep. */
const maxDepth = 1_000;
const replacements: Readonly<Record<string, string>> = {
  BigInt: 'String(value)',
  Map: 'Object.fromEntries(map)',
  Set: '[...set]',
  Uint8Array: 'base64 text, or use codecs.bytes()',
  Error: 'its message',
  Promise: 'its awaited result',
};

/**
 * Returns whether parsing the value's JSON gives an equal value, which is much cheaper than parsing it.
 * @throws If JSON would lose or change data. Dates need a schema, which says where to restore them.
 */
export function checkJson(value: unknown, hasSchema: boolean, path: PropertyKey[] = []): boolean {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return true;
  if (Number.isFinite(value)) return true;
  if (path.length > maxDepth) throw new Error('JSON cannot store a value that contains itself');
  const isList = Array.isArray(value);
  const fields = value as Fields;
  let isSame = isList || (fields?.constructor === Object && fields['toJSON'] === undefined);
  if (!isSame) {
    const message = findLoss(value, hasSchema, typeof path.at(-1) === 'number');
    if (message !== undefined) throw schemaError([{ message, path }], undefined);
    if (typeof value !== 'object' || typeof fields['toJSON'] === 'function') return false;
  }
  for (const name of isList ? value.keys() : Object.keys(fields)) {
    path.push(name);
    if (!checkJson(fields[name], hasSchema, path)) isSame = false;
    path.pop();
  }
  return isSame;
}

/**
 * Whether a value consists of primitives, dates, lists and plain objects. Anything else may have private
 * state, which no comparison can see.
 */
export function isPlainData(value: unknown): boolean {
  return isSameData(value, value);
}

/** Whether both values are plain data and equal. As in JSON, an undefined field is absent, and -0 is 0. */
export function isSameData(left: unknown, right: unknown, depth = 0): boolean {
  if (typeof left !== 'object' || left === null)
    return left === right && typeof left !== 'function';
  if (typeof right !== 'object' || right === null || depth > maxDepth) return false;
  if (Array.isArray(left))
    return (
      Array.isArray(right) &&
      left.length === right.length &&
      left.every((item, index) => isSameData(item, right[index], depth + 1))
    );
  if (!isPlainObject(left) || !isPlainObject(right))
    return isDate(left) && isDate(right) && left.getTime() === right.getTime();
  for (const name in left)
    if (!isSameData(left[name], fieldOf(right, name), depth + 1)) return false;
  for (const name in right)
    if (right[name] !== undefined && !Object.hasOwn(left, name)) return false;
  return true;
}

/** Copies plain data. Fields that `model` has too come first, in its order. */
export function copyData(data: unknown, model?: unknown): unknown {
  if (typeof data !== 'object' || data === null) return data;
  if (Array.isArray(data)) return data.map((item, index) => copyData(item, fieldOf(model, index)));
  if (!isPlainObject(data)) return new Date(data as Date);
  const first = typeof model === 'object' && model !== null ? Object.keys(model) : [];
  const names = [...first.filter((name) => Object.hasOwn(data, name)), ...Object.keys(data)];
  return Object.fromEntries(
    [...new Set(names)].map((name) => [name, copyData(data[name], fieldOf(model, name))]),
  );
}

/** Copies parsed JSON without the fields that `model` lacks, wherever the two have the same shape. */
export function withFieldsOf(json: unknown, model: unknown): unknown {
  if (typeof json !== 'object' || json === null || typeof model !== 'object' || model === null)
    return json;
  if (Array.isArray(json))
    return json.map((item, index) => withFieldsOf(item, fieldOf(model, index)));
  if (!isPlainObject(model)) return json;
  const kept = Object.entries(json).filter(([name]) => Object.hasOwn(model, name));
  return Object.fromEntries(kept.map(([name, field]) => [name, withFieldsOf(field, model[name])]));
}

/** Does not compare with `Object.prototype`, of which each realm has its own. */
function isPlainObject(value: object): value is Fields {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Describes the loss of anything but a plain object, a list, a string, a boolean or a finite number. */
function findLoss(value: unknown, hasSchema: boolean, isInList: boolean): string | undefined {
  if (typeof value === 'number') return `JSON would store ${value} as null; send a finite number`;
  if (value === undefined || typeof value === 'function' || typeof value === 'symbol')
    return isInList
      ? `JSON would store this ${typeof value} item as null; leave it out`
      : undefined;
  if (isDate(value)) {
    if (Number.isNaN(value.getTime())) return 'JSON would store an invalid Date as null';
    if (hasSchema) return undefined;
    return 'a Date would be read as a string; declare it in a schema, as with z.date(), or send toISOString()';
  }
  const isBinary = ArrayBuffer.isView(value);
  if (!isBinary && typeof (value as Fields)['toJSON'] === 'function') return undefined;
  const type = Object.prototype.toString.call(value).slice(8, -1);
  const hasFields = !isBinary && !Error.isError(value) && Object.keys(value as object).length > 0;
  if (type === 'Object' || (hasFields && type !== 'Promise')) return undefined;
  return `JSON cannot store a value of type ${type}; send ${replacements[type] ?? 'a plain object, list or string'}`;
}

/**
 * Replaces the ISO 8601 strings that a schema has refused with dates, in `parsed.value`. Validators
 * do not reveal their types, so their issues are the only sign of where they expect a date.
 * Returns whether it replaced any.
 */
export function restoreDates(parsed: { value: unknown }, issues: readonly Issue[]): boolean {
  const places = Array.from(issues, (issue) => {
    let [parent, name]: [unknown, PropertyKey] = [parsed, 'value'];
    for (const key of keysOf(issue)) [parent, name] = [fieldOf(parent, name), key];
    return { parent, name };
  });
  const restoreAll = (isDeep: boolean): boolean =>
    places.filter(({ parent, name }) => restore(parent, name, isDeep)).length > 0;
  // The issue of a union names the whole object. Its alternatives do not say which field failed.
  return restoreAll(false) || restoreAll(true);
}

/** Whether the schema wanted a restored date as text, and so had refused the value for another reason. */
export function refusesDate(value: unknown, issues: readonly Issue[]): boolean {
  return Array.from(issues).some(
    (issue) => isDate(valueAt(value, keysOf(issue))) && /\bstring\b/i.test(issue.message),
  );
}

function restore(parent: unknown, name: PropertyKey, isDeep: boolean): boolean {
  const value = fieldOf(parent, name);
  if (typeof value === 'object' && value !== null && isDeep)
    return Object.keys(value).filter((key) => restore(value, key, true)).length > 0;
  if (typeof value !== 'string' || !isoDate.test(value)) return false;
  (parent as Fields)[name] = new Date(value);
  return true;
}

function fieldOf(parent: unknown, name: PropertyKey): unknown {
  const isOwn = typeof parent === 'object' && parent !== null && Object.hasOwn(parent, name);
  return isOwn ? (parent as Fields)[name] : undefined;
}
