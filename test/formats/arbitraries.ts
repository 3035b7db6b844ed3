/** Generators of every value that a schema declares, so that a new field is tested by itself. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import protobuf from 'protobufjs';
import {
  camelCase,
  enumText,
  isOptional,
  parseAnnotations,
} from '../../tools/build/codegen/type-mapping.ts';

const directory = fileURLToPath(new URL('../../proto/schema', import.meta.url));
export const schema = new protobuf.Root();
schema.resolvePath = (_origin, target) => join(directory, target);
schema
  .loadSync(
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) =>
      /^highwater.*\.proto$/.test(name),
    ),
    { keepCase: true, alternateCommentMode: true },
  )
  .resolveAll();

/** An integer that is often at one end of its range. */
export function between<Value extends number = number>(min: number, max = Number.MAX_SAFE_INTEGER) {
  return fc.oneof(fc.constantFrom(min, max), fc.integer({ min, max })) as fc.Arbitrary<Value>;
}

export const optional = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: undefined });
export const few = <Value>(value: fc.Arbitrary<Value>) => fc.array(value, { maxLength: 3 });
export const anyBytes = fc.uint8Array().map((bytes) => Buffer.from(bytes));
/** Whatever a listener makes of a client's bytes, which may be invalid UTF-8. */
export const anyText = fc.oneof(
  anyBytes.map(String),
  fc.constantFrom('', '\ufeff\0"\\/\n', '__proto__', '😀'.repeat(64)),
);

const scalars: Overrides = {
  bool: fc.boolean(),
  string: anyText,
  bytes: anyBytes,
  double: fc.double({ min: Number.MIN_VALUE, noNaN: true }),
  uint32: between(0, 2 ** 32 - 1),
  uint64: between(0),
  int32: between(-(2 ** 31), 2 ** 31 - 1),
  int64: between(Number.MIN_SAFE_INTEGER),
};

/** Replaces the values of the fields with a name or a type. */
export type Overrides = Readonly<Record<string, fc.Arbitrary<unknown>>>;

/** Generates messages as the generated codecs represent them. */
export function anyMessage<Message>(name: string, overrides: Overrides = {}) {
  const fields: Record<string, fc.Arbitrary<unknown>> = {};
  for (const field of schema.lookupType(name).fieldsArray) {
    const union = isOptional(field) ? null : field.partOf;
    if (union === null) fields[camelCase(field.name)] = anyField(field, overrides);
    else
      fields[camelCase(union.name)] ??= fc.oneof(
        ...union.fieldsArray.map((member) =>
          anyField(member, overrides).map((value) => ({ kind: camelCase(member.name), value })),
        ),
      );
  }
  return fc.record(fields) as fc.Arbitrary<Message>;
}

function anyField(field: protobuf.Field, overrides: Overrides): fc.Arbitrary<unknown> {
  const value = overrides[field.name] ?? overrides[field.type] ?? anyValue(field, overrides);
  if (field.map) return few(fc.tuple(anyText, value)).map((entries) => new Map(entries));
  if (field.repeated) return few(value);
  return isOptional(field) ? optional(value) : value;
}

function anyValue(field: protobuf.Field, overrides: Overrides): fc.Arbitrary<unknown> {
  const { resolvedType: type } = field;
  if (type instanceof protobuf.Type) return anyMessage(type.fullName, overrides);
  if (type instanceof protobuf.Enum)
    return fc.constantFrom(
      ...Object.keys(type.values)
        .slice(1)
        .map((key) => enumText(type, key)),
    );
  const { brand, isBigint } = parseAnnotations(field);
  if (isBigint) return fc.oneof(fc.constant(2n ** 64n - 1n), fc.bigInt(0n, 2n ** 64n - 1n));
  if (brand === 'NodeId') return between(1, 2 ** 32 - 1);
  if (brand !== undefined && field.type === 'string') return fc.noBias(fc.uuid());
  const scalar = scalars[field.type];
  if (scalar === undefined) throw new Error(`add a generator for the type of ${field.fullName}`);
  return scalar;
}

/** Checks a property on a few values. `FORMAT_RUNS` asks for a longer search. */
export async function forAll<Value>(
  values: fc.Arbitrary<Value>,
  check: (value: Value) => unknown,
  runs = 25,
): Promise<void> {
  const property = fc.property(values, async (value) => void (await check(value)));
  await fc.assert(property, { seed: 1, numRuns: Number(process.env['FORMAT_RUNS'] ?? runs) });
}
