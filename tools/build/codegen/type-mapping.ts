/** Maps protobuf names, field types and comment annotations to TypeScript. */
import { Enum, type Field, type OneOf, Type } from 'protobufjs';

/** `log_end_offset` → `logEndOffset`. */
export function camelCase(name: string): string {
  return name.replace(/_([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());
}

/** `CreateTopic` → `createTopic`. */
export function lowerFirst(name: string): string {
  return name.charAt(0).toLowerCase() + name.slice(1);
}

/** `ACKS_SEMI_SYNC` of enum `Acks` → `semi-sync`. */
export function enumText(owner: Enum, value: string): string {
  const prefix = owner.name.replace(/([a-z0-9])([A-Z])/g, '$1_$2').toUpperCase();
  return value
    .slice(prefix.length + 1)
    .toLowerCase()
    .replaceAll('_', '-');
}

/** `highwater/v1/produce.proto` → `highwater/v1/produce.ts`. */
export function modulePath(schemaFile: string): string {
  return schemaFile.replace(/\.proto$/, '.ts');
}

/** The brands that a field can be annotated with, and the proto/model file that declares each. */
export const brands: Readonly<Record<string, 'ids' | 'offset'>> = {
  NodeId: 'ids',
  PartitionNumber: 'ids',
  TopicId: 'ids',
  ClusterId: 'ids',
  StorageId: 'ids',
  IncarnationId: 'ids',
  ProducerId: 'ids',
  Offset: 'offset',
  LeaderEpoch: 'offset',
  PartitionEpoch: 'offset',
  BrokerEpoch: 'offset',
  Term: 'offset',
  LogIndex: 'offset',
  Revision: 'offset',
  ProducerEpoch: 'offset',
};

/** The annotations in a field's comment: `@Brand`, `@bigint`, `@max(N)`, `@parts` and `@text`. */
interface FieldAnnotations {
  readonly brand: string | undefined;
  readonly max: number | undefined;
  readonly isParts: boolean;
  /** A string that may be longer than a name in a request. Its handler must bound it. */
  readonly isText: boolean;
  /** A singular uint64 that needs all 64 bits. */
  readonly isBigint: boolean;
  /** The comment without its annotations. */
  readonly prose: string | undefined;
}

export function parseAnnotations(field: Field): FieldAnnotations {
  const comment = field.comment ?? '';
  let brand: string | undefined;
  let max: number | undefined;
  let isParts = false;
  let isText = false;
  let isBigint = false;
  for (const [, word, argument] of comment.matchAll(/@(\w+)(?:\((\d+)\))?/g)) {
    if (word === 'max') max = Number(argument);
    else if (word === 'parts') isParts = true;
    else if (word === 'text') isText = true;
    else if (word === 'bigint' && field.type === 'uint64' && !field.repeated) isBigint = true;
    else if (word !== undefined && Object.hasOwn(brands, word)) brand = word;
    else
      throw new Error(
        `${field.fullName}: unknown annotation @${word}; expected @max(N), @parts, @text or a brand name`,
      );
  }
  const prose = comment.replace(/\s*@\w+(\(\d+\))?/g, '').trim();
  return { brand, max, isParts, isText, isBigint, prose: prose === '' ? undefined : prose };
}

/** A message's fields, grouped by how they are encoded. */
export interface MessageLayout {
  readonly name: string;
  readonly plain: readonly Field[];
  readonly unions: readonly OneOf[];
  /**
   * The field annotated `@parts`, whose buffers are sent without copying. Always the last field.
   */
  readonly parts: Field | undefined;
}

/** Whether the field is declared `optional`, so that absence differs from the default value. */
export function isOptional(field: Field): boolean {
  return field.options?.['proto3_optional'] === true;
}

/** Whether a repeated field uses packed encoding. */
export function isPackable(field: Field): boolean {
  return (
    field.resolvedType instanceof Enum ||
    (field.resolvedType === null && field.type !== 'string' && field.type !== 'bytes')
  );
}

/** The type of one element: a message, an enum, a brand or a scalar. */
export function elementType(field: Field): string {
  if (field.resolvedType !== null) return field.resolvedType.name;
  if (parseAnnotations(field).isBigint) return 'bigint';
  return parseAnnotations(field).brand ?? scalarType(field.type);
}

/** The TypeScript type of a proto scalar. */
export function scalarType(type: string): string {
  if (type === 'string') return 'string';
  if (type === 'bool') return 'boolean';
  return type === 'bytes' ? 'Buffer' : 'number';
}

/** True if the field may be undefined: declared `optional`, or a message. */
export function canBeAbsent(field: Field): boolean {
  return isOptional(field) || field.resolvedType instanceof Type;
}

const wireTypes: Readonly<Record<string, number>> = {
  ...{ int32: 0, uint32: 0, sint32: 0, int64: 0, uint64: 0, sint64: 0, bool: 0 },
  ...{ fixed64: 1, sfixed64: 1, double: 1, fixed32: 5, sfixed32: 5, float: 5 },
};

/** The protobuf wire type, stored in the low three bits of a tag. Defaults to length-delimited. */
export function wireType(type: string): number {
  return wireTypes[type] ?? 2;
}

export function isVarint64(type: string): boolean {
  return type === 'int64' || type === 'uint64';
}
