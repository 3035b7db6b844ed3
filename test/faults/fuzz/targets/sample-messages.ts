/** Generates random valid messages of any schema type, encoded by protobufjs. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';
import type { FuzzRandom } from '../random.ts';

const schema = fileURLToPath(new URL('../../../../proto/schema', import.meta.url));

/** Paths of the .proto files, relative to the schema directory. */
export const schemaFiles: readonly string[] = readdirSync(schema, {
  recursive: true,
  encoding: 'utf8',
})
  .filter((name) => name.startsWith('highwater') && name.endsWith('.proto'))
  .toSorted();

export function loadSchema(options: protobuf.IParseOptions): protobuf.Root {
  const loaded = new protobuf.Root();
  loaded.resolvePath = (_origin, target) => join(schema, target);
  loaded.loadSync([...schemaFiles], options).resolveAll();
  return loaded;
}

const root = loadSchema({ keepCase: true });

const numbers = [0, 1, 2, 127, 128, 300, 65_535, 2 ** 31 - 1, 2 ** 32 - 1];
const longs = [...numbers, 2 ** 40, 2 ** 53 - 2, 2 ** 53 - 1];
const texts = ['', 'a', 'orders', '\u00fc\u20ac', 'x'.repeat(40), '.'];
const uuid = '0b6f0c5e-1d2a-4f3b-8c4d-5e6f708192a3';
/** Messages nested deeper than this are omitted. */
const maxDepth = 5;

/** Returns a field's value, null to omit the field, or undefined to use a random value. */
export type FieldOverride = (field: protobuf.Field) => unknown;

interface Sampler {
  readonly random: FuzzRandom;
  readonly override: FieldOverride | undefined;
}

/** Encodes a random message of the type with the fully qualified `name`. */
export function sampleMessage(name: string, random: FuzzRandom, override?: FieldOverride): Buffer {
  const type = root.lookupType(name);
  const object = sampleObject(type, { random, override }, 0);
  return Buffer.from(type.encode(type.fromObject(object)).finish());
}

/** Returns the fully qualified request type of the gRPC method at `path`. */
export function requestTypeOf(path: string): string {
  const [, service = '', method = ''] = path.split('/');
  const type = root.lookupService(service).methods[method]?.resolvedRequestType;
  if (!type) throw new Error(`unknown gRPC method ${path}`);
  return type.fullName;
}

/** Returns the fully qualified names of the message types in `file`. */
export function typesOf(file: string): readonly string[] {
  return typesIn(root)
    .filter((type) => type.filename?.endsWith(file))
    .map((type) => type.fullName);
}

function typesIn(space: protobuf.NamespaceBase): protobuf.Type[] {
  return space.nestedArray.flatMap((object) => {
    if (!(object instanceof protobuf.Namespace)) return [];
    return object instanceof protobuf.Type ? [object, ...typesIn(object)] : typesIn(object);
  });
}

function sampleObject(
  type: protobuf.Type,
  sampler: Sampler,
  depth: number,
): Record<string, unknown> {
  const { random, override } = sampler;
  const object: Record<string, unknown> = {};
  for (const field of type.fieldsArray) {
    const given = override?.(field);
    if (given === null || (given === undefined && random.below(4) === 0)) continue;
    const isTooDeep = field.resolvedType instanceof protobuf.Type && depth >= maxDepth;
    if (isTooDeep || isOneofAlreadySet(field, object)) continue;
    const value = () => sampleValue(field, sampler, depth);
    if (given !== undefined) object[field.name] = given;
    else if (field instanceof protobuf.MapField) object[field.name] = { a: value(), '': value() };
    else if (field.repeated) object[field.name] = Array.from({ length: random.below(4) }, value);
    else object[field.name] = value();
  }
  return object;
}

function isOneofAlreadySet(field: protobuf.Field, object: Record<string, unknown>): boolean {
  return field.partOf?.fieldsArray.some((other) => object[other.name] !== undefined) ?? false;
}

function sampleValue(field: protobuf.Field, sampler: Sampler, depth: number): unknown {
  const { random } = sampler;
  const { resolvedType, type } = field;
  if (resolvedType instanceof protobuf.Type) return sampleObject(resolvedType, sampler, depth + 1);
  if (resolvedType instanceof protobuf.Enum)
    return pick(Object.values(resolvedType.values), random);
  if (type === 'string') return random.below(2) === 0 ? uuid : pick(texts, random);
  if (type === 'bytes') return Buffer.alloc(random.below(20), random.below(256));
  if (type === 'bool') return random.below(2) === 0;
  return pick(type.endsWith('64') ? longs : numbers, random);
}

function pick<Value>(values: readonly Value[], random: FuzzRandom): Value | undefined {
  return values[random.below(values.length)];
}
