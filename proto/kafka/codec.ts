/**
 * Compiles a message table to the codec of one version. Everything that depends on the version is
 * resolved here, once, so that decoding and encoding only run through a list of closures.
 */
import { copyUnpooled } from '../model/buffer-retention.ts';
import { limits } from '../model/limits.ts';
import { readInt64 } from '../records/int64.ts';
import { type MessageReader, MessageWriter, malformed } from './bytes.ts';
import { defaultsOf, type FieldSpec, type Fields, type ScalarKind } from './schema.ts';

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
  uuid: {
    read(reader) {
      const hex = reader.text(16, 'hex');
      return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
    },
    write: (writer, value: string) => writer.text(value.replaceAll('-', ''), 16, 'hex'),
  },
};

function checkStringLength(length: number): number {
  if (length <= maxStringBytes) return length;
  throw malformed(`a string has ${length} bytes; the limit is ${maxStringBytes}`);
}

const stringBody: Body<string> = {
  lengthOf: (value) => checkStringLength(Buffer.byteLength(value)),
  read: (reader, length) => reader.text(checkStringLength(length), 'utf8'),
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

function arrayBody(element: Codec): Body<readonly unknown[]> {
  return {
    lengthOf: (values) => values.length,
    read(reader, count) {
      reader.countElements(count);
      const values: unknown[] = [];
      for (let index = 0; index < count; index++) values.push(element.read(reader));
      return values;
    },
    write(writer, values) {
      for (const value of values) element.write(writer, value);
    },
  };
}

function lengthPrefixed<Value>(
  prefix: Codec<number>,
  body: Body<Value>,
  isNullable: boolean,
): Codec<Value | null> {
  return {
    read(reader) {
      const length = prefix.read(reader);
      if (length >= 0) return body.read(reader, length);
      if (isNullable) return null;
      throw malformed('a required field is null');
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
      const length = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
      prefix.write(writer, length);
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
      return lengthPrefixed(
        prefix,
        arrayBody(compileField(name, type.element, format)),
        isNullable,
      );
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
  const untagged = members.filter(({ spec }) => spec.tag === undefined);
  const tagged = new Map<number, Member>();
  for (const member of members)
    if (member.spec.tag !== undefined) tagged.set(member.spec.tag, member);
  const defaults = defaultsOf(fields);
  return {
    read(reader) {
      const struct = { ...defaults };
      for (const { name, codec } of untagged) struct[name] = codec.read(reader);
      if (format.isFlexible) readTaggedFields(reader, tagged, struct);
      return struct;
    },
    write(writer, struct) {
      for (const { name, spec, codec } of untagged)
        codec.write(writer, struct[name] ?? spec.defaultValue);
      if (format.isFlexible) writeTaggedFields(writer, tagged, struct);
    },
  };
}

/** Skips unknown tags, which newer peers may add without raising the version. */
function readTaggedFields(
  reader: MessageReader,
  members: Map<number, Member>,
  struct: Struct,
): void {
  const count = reader.varint();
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
