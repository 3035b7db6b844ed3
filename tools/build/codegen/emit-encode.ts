/**
 * Emits the encoder of a message. It writes fields in numeric order, then oneofs, omitting
 * defaults.
 */
import { Enum, type Field, MapField, Type } from 'protobufjs';
import {
  camelCase,
  isOptional,
  isPackable,
  isVarint64,
  type MessageLayout,
  parseAnnotations,
  wireType,
} from './type-mapping.ts';

/** The `write` and `encode` members of a codec. */
export function emitEncode(layout: MessageLayout): string {
  const { name, plain, unions, parts } = layout;
  const lines = plain.filter((field) => field !== parts).map((field) => encodeField(field));
  for (const union of unions) {
    const accessor = `message.${camelCase(union.name)}`;
    for (const field of union.fieldsArray) {
      lines.push(
        `    if (${accessor}?.kind === '${camelCase(field.name)}') ${encodeValue(field, `${accessor}.value`)};`,
      );
    }
  }
  const body = [
    `  ${parts === undefined ? 'write' : 'writeHead'}(message: ${name}, writer: Writer): Writer {`,
    ...lines,
    '    return writer;',
    '  },',
  ];
  if (parts === undefined) {
    body.push(
      `  encode(message: ${name}): readonly Uint8Array[] {`,
      `    return [${name}.write(message, Writer.create()).finish()];`,
      '  },',
    );
    return body.join('\n');
  }
  const accessor = `message.${camelCase(parts.name)}`;
  body.push(
    // Only a top-level message can leave its parts uncopied.
    `  write(message: ${name}, writer: Writer): Writer {`,
    `    ${name}.writeHead(message, writer);`,
    `    return ${accessor}.length === 0 ? writer : writer.uint32(${tag(parts.id, 2)}).bytes(Buffer.concat(${accessor}));`,
    '  },',
    `  encode(message: ${name}): readonly Uint8Array[] {`,
    `    let bytes = 0;`,
    `    for (const part of ${accessor}) bytes += part.length;`,
    `    const writer = ${name}.writeHead(message, Writer.create());`,
    `    if (bytes === 0) return [writer.finish()];`,
    `    return [writer.uint32(${((parts.id << 3) | 2) >>> 0}).uint32(bytes).finish(), ...${accessor}];`,
    '  },',
  );
  return body.join('\n');
}

function encodeField(field: Field): string {
  const accessor = `message.${camelCase(field.name)}`;
  if (field instanceof MapField) {
    const value = encodeValue({ ...shape(field), id: 2 }, 'value');
    return `    for (const [key, value] of ${accessor}) { writer.uint32(${tag(field.id, 2)}).fork(); writer.uint32(${tag(1, wireType(field.keyType))}).${field.keyType}(key); ${value}; writer.ldelim(); }`;
  }
  if (field.repeated) {
    if (isPackable(field)) {
      return `    if (${accessor}.length > 0) { writer.uint32(${tag(field.id, 2)}).fork(); for (const item of ${accessor}) ${encodeUntagged(field, 'item')}; writer.ldelim(); }`;
    }
    return `    for (const item of ${accessor}) ${encodeValue(shape(field), 'item')};`;
  }
  if (isOptional(field) || field.resolvedType instanceof Type)
    return `    if (${accessor} !== undefined) ${encodeValue(shape(field), accessor)};`;
  return `    if (${isSet(field, accessor)}) ${encodeValue(shape(field), accessor)};`;
}

/** Implicit presence: a proto3 scalar equal to its default is not written. */
function isSet(field: Field, accessor: string): string {
  if (field.resolvedType instanceof Enum) return `${accessor} !== 'unspecified'`;
  if (field.type === 'bool') return accessor;
  if (field.type === 'string' || field.type === 'bytes') return `${accessor}.length > 0`;
  return `${accessor} !== ${parseAnnotations(field).isBigint ? '0n' : '0'}`;
}

interface FieldShape {
  readonly id: number;
  readonly type: string;
  readonly resolvedType: Field['resolvedType'];
  readonly isBigint?: boolean;
}

const shape = (field: Field): FieldShape => ({
  id: field.id,
  type: field.type,
  resolvedType: field.resolvedType,
  isBigint: parseAnnotations(field).isBigint,
});
const tag = (id: number, wire: number): number => ((id << 3) | wire) >>> 0;

function encodeValue(field: FieldShape, value: string): string {
  if (field.resolvedType instanceof Type) {
    return `${field.resolvedType.name}.write(${value}, writer.uint32(${tag(field.id, 2)}).fork()).ldelim()`;
  }
  if (field.resolvedType instanceof Enum) {
    return `writer.uint32(${tag(field.id, 0)}).int32(${field.resolvedType.name}.toWire(${value}))`;
  }
  const head = `writer.uint32(${tag(field.id, wireType(field.type))})`;
  if (field.isBigint) return `writeBigint(${head}, ${value})`;
  if (isVarint64(field.type)) return `writeVarint64(${head}, '${field.type}', ${value})`;
  return `${head}.${field.type}(${value})`;
}

function encodeUntagged(field: Field, value: string): string {
  if (field.resolvedType instanceof Enum)
    return `writer.int32(${field.resolvedType.name}.toWire(${value}))`;
  if (isVarint64(field.type)) return `writeVarint64(writer, '${field.type}', ${value})`;
  return `writer.${field.type}(${value})`;
}
