/** Builds a request from the values of a valid state, with at most one thing changed. */
import { limits } from '../../../proto/model/limits/limits.ts';
import type { Message, Operation, Shape } from './operations.ts';

/**
 * Values by field name, for any request. `parent.field` takes precedence over `field`, and a value
 * of the wrong type is ignored. Null omits a field, and true includes an optional struct. A list
 * gets one item, unless its value is an array.
 */
export type Values = Readonly<Record<string, unknown>>;

export interface Change {
  readonly path: string;
  /** Replaces the scalar at `path`, given its valid value. */
  readonly replace?: (valid: unknown) => unknown;
  readonly growth?: Growth;
}

/** How to fill the list at a change's path. */
export interface Growth {
  /** Fewer are sent if they would not fit in a request. */
  readonly count: number;
  /** Gives each item another name or number. */
  readonly isDistinct?: boolean;
  /** Lengthens all strings of this kind in the items and in the lists around them. */
  readonly pads?: 'name' | 'text';
  /** Also repeats the outermost list, for as many items as a request can have in total. */
  readonly isNested?: boolean;
}

const paddedLengths = { name: limits.maxRequestNameLength, text: 4_096 };
const maxRequestBytes = limits.maxRpcMessageBytes - 1024 * 1024;
const scalarTypes = {
  bool: 'boolean',
  uuid: 'string',
  name: 'string',
  text: 'string',
  bytes: 'object',
  number: 'number',
};
const zeros = { bool: false, uuid: '', name: '', text: '', bytes: Buffer.alloc(0), number: 0 };

export function encodeCase(
  operation: Operation,
  values: Values,
  change: Change = { path: '' },
): Buffer {
  const build = (count: number, outerCount = 1) =>
    new RequestBuilder(values, change, { count, outerCount }).build(
      operation.request,
      '',
    ) as Message;
  const { growth } = change;
  if (growth === undefined) return operation.encode(build(1));
  const [one, two] = [build(1), build(2)];
  // A distinct item can be a few bytes longer than the first.
  const itemBytes = operation.encode(two).length - operation.encode(one).length + 5;
  const itemElements = Math.max(1, countElements(two) - countElements(one));
  const room = Math.floor(
    Math.min(maxRequestBytes / itemBytes, (operation.maxElements - 100) / itemElements),
  );
  const count = Math.min(growth.count, room);
  return operation.encode(
    build(count, growth.isNested ? Math.max(1, Math.floor(room / (count + 2))) : 1),
  );
}

/** Counts the list items within a value. */
function countElements(value: unknown): number {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return 0;
  const own = Array.isArray(value) ? value.length : 0;
  return Object.values(value).reduce<number>((sum, inner) => sum + countElements(inner), own);
}

interface ListSizes {
  readonly count: number;
  readonly outerCount: number;
}

class RequestBuilder {
  readonly #values: Values;
  readonly #change: Change;
  readonly #sizes: ListSizes;
  /** The path of the outermost list that contains the change. */
  readonly #outerList: string;

  constructor(values: Values, change: Change, sizes: ListSizes) {
    this.#values = values;
    this.#change = change;
    this.#sizes = sizes;
    this.#outerList = change.path.split('[]')[0] ?? '';
  }

  /** Returns undefined for a field that is left out. */
  build(shape: Shape, path: string): unknown {
    const given = this.#given(path);
    const changed = this.#change.path + (this.#change.growth ? '[]' : '');
    const isNeeded = changed.startsWith(path) && !/^\w/.test(changed.slice(path.length));
    if (given === null && !isNeeded) return undefined;
    if (Array.isArray(given) && !isNeeded) return given;
    if (shape.kind === 'list') return this.#list(shape, path);
    if (shape.kind === 'struct') {
      if (shape.isOptional && given !== true && !isNeeded) return undefined;
      const fields = Array.from(shape.fields, ([name, field]) => [
        name,
        this.build(field, `${path}.${name}`),
      ]);
      return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
    }
    const valid = scalarOf(shape.kind, given);
    const { replace, growth } = this.#change;
    if (isNeeded && replace) return replace(valid);
    if (growth?.pads === shape.kind && path.startsWith(`${this.#outerList}[]`))
      return resize(valid, paddedLengths[shape.kind]);
    return valid ?? (isNeeded ? zeros[shape.kind] : undefined);
  }

  #given(path: string): unknown {
    const names = path.replaceAll('[]', '').split('.');
    const qualified = names.slice(-2).join('.');
    return this.#values[qualified in this.#values ? qualified : (names.at(-1) ?? '')];
  }

  #list(shape: Shape & { kind: 'list' }, path: string): unknown {
    const first = this.build(shape.item, `${path}[]`);
    if (first === undefined) return undefined;
    const isChanged = path === this.#change.path;
    const outerCount = path === this.#outerList ? this.#sizes.outerCount : 1;
    const length = Math.min(isChanged ? this.#sizes.count : outerCount, shape.max);
    const isDistinct = isChanged && (shape.isMap || this.#change.growth?.isDistinct);
    const items = Array.from({ length }, (_, index) =>
      isDistinct && index > 0 ? vary(shape.item, first, index) : first,
    );
    if (!shape.isMap) return items;
    return Object.fromEntries((items as Message[]).map(({ key = '', value = '' }) => [key, value]));
  }
}

function scalarOf(kind: keyof typeof scalarTypes, given: unknown): unknown {
  // protobufjs takes 64 bits as a string.
  if (kind === 'number' && typeof given === 'bigint') return String(given);
  return typeof given === scalarTypes[kind] ? (given ?? undefined) : undefined;
}

/** Changes the length of a string, but keeps the start that permissions are granted for. */
export function resize(valid: unknown, length: number, filler = 'x'): string {
  return (typeof valid === 'string' ? valid : '')
    .slice(0, Math.min(length, 20))
    .padEnd(length, filler);
}

/** Returns another item of a list. A struct differs in its partition, its offsets or its first name. */
function vary(shape: Shape, first: unknown, index: number): unknown {
  const text = typeof first === 'string' ? first : '';
  if (shape.kind === 'number')
    return (Number(first ?? 0) + index) % Math.max(...shape.boundaries.filter(Boolean));
  if (shape.kind === 'uuid') return `00000000-0000-4000-8000-${String(index).padStart(12, '0')}`;
  if (shape.kind === 'name' || shape.kind === 'text')
    return text.slice(0, Math.max(20, text.length - 6)) + String(index).padStart(6, '0');
  if (shape.kind !== 'struct') return first;
  const item = { ...(first as Message) };
  for (const [name, field] of keyFields(shape)) item[name] = vary(field, item[name], index);
  return item;
}

const keysByStruct = new WeakMap<Shape, [string, Shape][]>();

function keyFields(shape: Shape & { kind: 'struct' }): [string, Shape][] {
  const known = keysByStruct.get(shape);
  if (known !== undefined) return known;
  const fields = [...shape.fields];
  const numbers = fields.filter(([name]) =>
    /^(partition|partitionIndex|index|(first|last)Offset)$/.test(name),
  );
  const names = fields.filter(
    ([, { kind }]) => kind === 'name' || kind === 'uuid' || kind === 'text',
  );
  keysByStruct.set(shape, numbers.length > 0 ? numbers : names.slice(0, 1));
  return keyFields(shape);
}
