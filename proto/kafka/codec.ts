/**
 * Compiles a message table to the codec of one version. Everything that depends on the version is
 * resolved here, once.
 *
 * The codecs of structs and lists are generated as source code, from the tables alone. A loop over
 * the fields would see every message's shape, and V8 would fall back to a hash lookup for each field.
 */
import { compileFunction } from 'node:vm';
import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import { copyUnpooled, totalLength } from '../model/primitives/buffer-retention.ts';
import { readInt64 } from '../records/int64.ts';
import { type MessageReader, MessageWriter, malformed } from './bytes.ts';
import {
  defaultsOf,
  type EncodedElements,
  type Field,
  type FieldSpec,
  type Fields,
  type ScalarKind,
} from './schema.ts';

export interface Codec<Output = unknown, Input = Output> {
  read(reader: MessageReader): Output;
  write(writer: MessageWriter, value: Input): void;
}

export interface Format {
  readonly version: number;
  /** Whether lengths are varints and structs end in tagged fields. */
  readonly isFlexible: boolean;
}

type Struct = Record<string, unknown>;

interface Member {
  readonly name: string;
  readonly spec: FieldSpec;
  readonly codec: Codec;
}

/** The part of a variable-length value that follows its length. */
interface Body<Value> {
  lengthOf(value: Value): number;
  read(reader: MessageReader, length: number): Value;
  write(writer: MessageWriter, value: Value, length: number): void;
}

const nullLength = -1;
const maxStringBytes = limits.maxKafkaStringBytes;

const int16Codec: Codec<number> = {
  read: (reader) => reader.int16(),
  write: (writer, value) => writer.int16(value),
};

const int32Codec: Codec<number> = {
  read: (reader) => reader.int32(),
  write: (writer, value) => writer.int32(value),
};

/** Flexible versions add one to a length, so that null is zero. */
const compactLength: Codec<number> = {
  read: (reader) => reader.varint() - 1,
  write: (writer, length) => writer.varint(length + 1),
};

const scalarCodecs: Record<ScalarKind, Codec> = {
  bool: {
    read: (reader) => reader.int8() !== 0,
    write: (writer, value: boolean) => writer.int8(value ? 1 : 0),
  },
  int8: { read: (reader) => reader.int8(), write: (writer, value: number) => writer.int8(value) },
  int16: int16Codec,
  uint16: {
    read: (reader) => reader.int16() & 0xffff,
    write: (writer, value: number) => writer.int16((value << 16) >> 16),
  },
  int32: int32Codec,
  int64: {
    read(reader) {
      const at = reader.advance(8);
      const value = readInt64(reader.bytes, at);
      if (value !== undefined) return value;
      return reader.bytes.readInt8(at) < 0 ? Number.MIN_SAFE_INTEGER : Number.MAX_SAFE_INTEGER;
    },
    write(writer, value: number) {
      writer.int32(Math.floor(value / 2 ** 32));
      writer.int32(value | 0);
    },
  },
  float64: {
    read: (reader) => reader.bytes.readDoubleBE(reader.advance(8)),
    write: (writer, value: number) => writer.float64(value),
  },
  uuid: { read: (reader) => reader.uuid(), write: (writer, value: string) => writer.uuid(value) },
};

function checkStringLength(length: number): number {
  if (length <= maxStringBytes) return length;
  throw malformed(`a string has ${length} bytes; the limit is ${maxStringBytes}`);
}

const stringBody: Body<string> = {
  lengthOf: (value) => checkStringLength(Buffer.byteLength(value)),
  read: (reader, length) => reader.text(checkStringLength(length)),
  write: (writer, value, length) => writer.text(value, length, 'utf8'),
};

function nameBody(field: string): Body<string> {
  return {
    ...stringBody,
    read: (reader, length) => reader.name(checkStringLength(length), field),
  };
}

const bytesBody: Body<Uint8Array> = {
  lengthOf: (value) => value.length,
  read: (reader, length) => copyUnpooled(reader.view(length)),
  write: (writer, value) => writer.payload(value),
};

/** Evaluates an object literal's source, in which `bindings` are constants. */
function generate(bindings: Readonly<Record<string, unknown>>, source: string): unknown {
  const body = `const { ${Object.keys(bindings).join()} } = bindings; return ${source};`;
  return (compileFunction(body, ['bindings']) as (values: object) => unknown)(bindings);
}

function arrayCodec(prefix: Codec<number>, element: Codec, isNullable: boolean): Codec {
  return generate(
    { prefix, element, readNull },
    `{
      read(reader) {
        const count = prefix.read(reader);
        if (count < 0) return readNull(${isNullable});
        reader.countElements(count);
        const values = new Array(count);
        for (let index = 0; index < count; index++) values[index] = element.read(reader);
        return values;
      },
      write(writer, values) {
        if (values === null) return prefix.write(writer, ${isNullable ? nullLength : 0});
        prefix.write(writer, values.length);
        if (values.chunks) for (const chunk of values.chunks()) writer.payload(chunk);
        else for (let index = 0; index < values.length; index++) element.write(writer, values[index]);
      },
    }`,
  ) as Codec;
}

function readNull(isNullable: boolean): null {
  if (isNullable) return null;
  throw malformed('a required field is null');
}

function lengthPrefixed<Value>(
  prefix: Codec<number>,
  body: Body<Value>,
  isNullable: boolean,
): Codec<Value | null> {
  return {
    read(reader) {
      const length = prefix.read(reader);
      return length >= 0 ? body.read(reader, length) : readNull(isNullable);
    },
    write(writer, value) {
      if (value === null) return prefix.write(writer, isNullable ? nullLength : 0);
      const length = body.lengthOf(value);
      prefix.write(writer, length);
      body.write(writer, value, length);
    },
  };
}

function recordsCodec(prefix: Codec<number>): Codec<Buffer, Uint8Array | readonly Uint8Array[]> {
  return {
    read: (reader) => reader.view(Math.max(0, prefix.read(reader))),
    write(writer, value) {
      const chunks = ArrayBuffer.isView(value) ? [value] : value;
      prefix.write(writer, totalLength(chunks));
      for (const chunk of chunks) writer.payload(chunk);
    },
  };
}

function nullableStruct(codec: Codec<Struct>): Codec<Struct | null> {
  return {
    read: (reader) => (reader.int8() < 0 ? null : codec.read(reader)),
    write(writer, value) {
      writer.int8(value === null ? -1 : 1);
      if (value !== null) codec.write(writer, value);
    },
  };
}

function compileField(name: string, { type, nullableFrom }: FieldSpec, format: Format): Codec {
  const isNullable = format.version >= nullableFrom;
  const prefix = format.isFlexible ? compactLength : int32Codec;
  switch (type.kind) {
    case 'string':
      return lengthPrefixed(
        format.isFlexible ? compactLength : int16Codec,
        type.isText ? stringBody : nameBody(name),
        isNullable,
      );
    case 'bytes':
      return lengthPrefixed(prefix, bytesBody, isNullable);
    case 'records':
      return recordsCodec(prefix);
    case 'array':
      return arrayCodec(prefix, compileField(name, type.element, format), isNullable);
    case 'struct': {
      const codec = compileStruct(type.fields, format);
      return isNullable ? nullableStruct(codec) : codec;
    }
    case 'bool':
    case 'int8':
    case 'int16':
    case 'uint16':
    case 'int32':
    case 'int64':
    case 'float64':
    case 'uuid':
      return scalarCodecs[type.kind];
  }
}

export function compileStruct(fields: Fields, format: Format): Codec<Struct> {
  const members = Object.entries(fields)
    .filter(
      ([, { spec }]) => spec.minVersion <= format.version && format.version <= spec.maxVersion,
    )
    .map(([name, { spec }]): Member => ({ name, spec, codec: compileField(name, spec, format) }));
  const tagged = new Map<number, Member>();
  const codecs: Record<string, Codec> = {};
  for (const member of members)
    if (member.spec.tag === undefined) codecs[member.name] = member.codec;
    else tagged.set(member.spec.tag, member);
  const reads = Object.keys(fields).map(
    (name) => `${name}: ${name in codecs ? `codecs.${name}.read(reader)` : `defaults.${name}`}`,
  );
  const writes = Object.keys(codecs).map(
    (name) => `codecs.${name}.write(writer, struct.${name} ?? defaults.${name});`,
  );
  const tagChecks = Array.from(tagged.values(), ({ name }) => `struct.${name} !== undefined`);
  return generate(
    { codecs, defaults: defaultsOf(fields), tagged, readTaggedFields, writeTaggedFields },
    `{
      read(reader) {
        const struct = { ${reads.join()} };
        const tagCount = ${format.isFlexible ? 'reader.varint()' : 0};
        if (tagCount > 0) readTaggedFields(reader, tagged, struct, tagCount);
        return struct;
      },
      write(writer, struct) {
        ${writes.join('\n')}
        if (${!format.isFlexible}) return;
        if (${tagChecks.join(' || ') || false}) writeTaggedFields(writer, tagged, struct);
        else writer.varint(0);
      },
    }`,
  ) as Codec<Struct>;
}

/** Builds the value of a `longArray`. */
export class EncodedList<Element> implements EncodedElements {
  length = 0;
  readonly #writer = new MessageWriter();
  readonly #element: Codec;

  constructor(list: Field<unknown, readonly Element[] | EncodedElements>, format: Format) {
    const { type } = list.spec;
    invariant(type.kind === 'array', 'only a list can be encoded in parts');
    this.#element = compileField('element', type.element, format);
  }

  push(value: Element): void {
    this.#element.write(this.#writer, value);
    this.length++;
  }

  chunks(): readonly Uint8Array[] {
    return this.#writer.finish();
  }
}

/** Skips unknown tags, which newer peers may add without raising the version. */
function readTaggedFields(
  reader: MessageReader,
  members: Map<number, Member>,
  struct: Struct,
  count: number,
): void {
  reader.countElements(count);
  for (let index = 0; index < count; index++) {
    const member = members.get(reader.varint());
    const length = reader.varint();
    const remainingAfter = reader.remaining - length;
    if (member !== undefined) struct[member.name] = member.codec.read(reader);
    reader.advance(reader.remaining - remainingAfter);
  }
}

/** Tags must ascend on the wire, so the tables list them in that order. */
function writeTaggedFields(
  writer: MessageWriter,
  members: Map<number, Member>,
  struct: Struct,
): void {
  let count = 0;
  for (const member of members.values()) if (isSet(member, struct)) count++;
  writer.varint(count);
  if (count === 0) return;
  for (const [tag, member] of members) {
    if (!isSet(member, struct)) continue;
    const value = new MessageWriter();
    member.codec.write(value, struct[member.name]);
    writer.varint(tag);
    writer.varint(value.length);
    for (const chunk of value.finish()) writer.payload(chunk);
  }
}

function isSet({ name, spec }: Member, struct: Struct): boolean {
  const value = struct[name];
  if (Array.isArray(value)) return value.length > 0;
  return value !== undefined && value !== spec.defaultValue;
}
