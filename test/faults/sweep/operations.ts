/** Every operation of both protocols, with its request described in one notation. */
import protobuf from 'protobufjs';
import { encodeRequest, maxRequestElements } from '../../../proto/kafka/envelope.ts';
import type { FieldSpec, Fields, KafkaApi } from '../../../proto/kafka/schema.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { asBuffer } from '../../../proto/protobuf/codec-runtime.ts';
import { parseAnnotations } from '../../../tools/build/codegen/type-mapping.ts';
import { fieldsIn, kafkaApis, versionsOf } from '../../support/kafka-apis.ts';
import { type PublicMethod, publicMethods } from '../../support/public-methods.ts';
import { loadSchema } from '../fuzz/targets/sample-messages.ts';

export type Message = Record<string, unknown>;

export type Shape =
  | { readonly kind: 'bool' | 'uuid' | 'bytes' | 'name' | 'text' }
  | { readonly kind: 'number'; readonly boundaries: readonly number[] }
  /** A map is a list of structs with a `key` and a `value`. */
  | { readonly kind: 'list'; readonly item: Shape; readonly max: number; readonly isMap?: boolean }
  | {
      readonly kind: 'struct';
      readonly fields: ReadonlyMap<string, Shape>;
      readonly isOptional: boolean;
    };

export interface Operation {
  /** Such as `Kafka/Produce`, or `Produce` for gRPC. */
  readonly name: string;
  readonly request: Shape;
  /** The list elements that one request may have in total. */
  readonly maxElements: number;
  readonly wire: { readonly api: KafkaApi; readonly version: number } | PublicMethod;
  encode(request: Message): Buffer;
}

const int32Max = 2 ** 31 - 1;
/** These avoid the IDs of the sweep's nodes, which an administrator may rightly remove. */
const boundaries: Readonly<Record<string, readonly number[]>> = {
  int8: [-1, 0, 1, 2, 3, 4, 127],
  int16: [-32_768, -1, 0, 32_767],
  uint16: [0, 65_535],
  int32: [-int32Max - 1, -1, 0, int32Max],
  uint32: [0, int32Max, 2 ** 32 - 1],
  int64: [-(2 ** 63), -2, 0, 2 ** 53 - 2, 2 ** 53 - 1],
  uint64: [0, int32Max + 1, 2 ** 53 - 1, 2 ** 63],
  float64: [-1, 0, Number.MIN_VALUE, Number.MAX_VALUE, Number.NaN],
};

function numberShape(type: string): Shape {
  const values = boundaries[type === 'double' ? 'float64' : type];
  if (values === undefined) throw new Error(`the sweep has no boundary values for ${type}`);
  return { kind: 'number', boundaries: values };
}

function kafkaStruct(fields: Fields, version: number, isOptional = false): Shape {
  const shapes = fieldsIn(fields, version).map(
    ([name, spec]) => [name, kafkaShape(spec, version)] as const,
  );
  return { kind: 'struct', fields: new Map(shapes), isOptional };
}

function kafkaShape({ type, defaultValue }: FieldSpec, version: number): Shape {
  if (type.kind === 'array')
    return { kind: 'list', item: kafkaShape(type.element, version), max: Number.POSITIVE_INFINITY };
  if (type.kind === 'struct') return kafkaStruct(type.fields, version, defaultValue === null);
  if (type.kind === 'string') return { kind: type.isText ? 'text' : 'name' };
  if (type.kind === 'bytes' || type.kind === 'records') return { kind: 'bytes' };
  return type.kind === 'bool' || type.kind === 'uuid'
    ? { kind: type.kind }
    : numberShape(type.kind);
}

/** The latest version, and then each older one that has a field which the newer ones lack. */
function kafkaOperations(api: KafkaApi): Operation[] {
  const seen = new Set<string>();
  return versionsOf(api)
    .toReversed()
    .flatMap((version) => {
      const request = kafkaStruct(api.request, version);
      const before = seen.size;
      for (const { path } of fieldsOf(request)) seen.add(path);
      if (before > 0 && seen.size === before) return [];
      const header = { version, correlationId: 0, clientId: 'sweep' };
      return {
        name: `Kafka/${api.name}`,
        request,
        maxElements: maxRequestElements(api, 0),
        wire: { api, version },
        encode: (message) => Buffer.concat(encodeRequest(api, header, message)),
      };
    });
}

function grpcStruct(type: protobuf.Type, isOptional = false): Shape {
  const shapes = type.fieldsArray.map((field) => [field.name, grpcShape(field)] as const);
  return { kind: 'struct', fields: new Map(shapes), isOptional };
}

function grpcShape(field: protobuf.Field): Shape {
  const max = parseAnnotations(field).max ?? limits.maxRepeatedElements;
  const item = grpcValue(field);
  if (!field.map) return field.repeated ? { kind: 'list', item, max } : item;
  const fields = new Map<string, Shape>([
    ['key', { kind: 'name' }],
    ['value', item],
  ]);
  return { kind: 'list', item: { kind: 'struct', fields, isOptional: false }, max, isMap: true };
}

function grpcValue(field: protobuf.Field): Shape {
  const { type, resolvedType } = field;
  if (resolvedType instanceof protobuf.Type) return grpcStruct(resolvedType, !field.repeated);
  if (resolvedType instanceof protobuf.Enum)
    return { kind: 'number', boundaries: [...Object.values(resolvedType.values), int32Max] };
  if (type === 'bool' || type === 'bytes') return { kind: type };
  if (type !== 'string') return numberShape(type);
  const { brand, isText } = parseAnnotations(field);
  if (brand !== undefined) return { kind: 'uuid' };
  return { kind: isText || field.map ? 'text' : 'name' };
}

/** Encodes with protobufjs, which writes values that our own encoders would refuse. */
function grpcOperations(service: protobuf.Service): Operation[] {
  return service.methodsArray.map(({ name, resolvedRequestType: type }) => {
    const wire = publicMethods.find(({ path }) => path.endsWith(`.${service.name}/${name}`));
    if (!wire || !type) throw new Error(`add ${service.name} to test/support/public-methods.ts`);
    return {
      name,
      request: grpcStruct(type),
      maxElements: limits.maxRpcRequestElements,
      wire,
      encode: (message) => asBuffer(type.encode(message).finish()),
    };
  });
}

export interface FieldAt {
  /** Such as `.topics[].name`. */
  readonly path: string;
  readonly shape: Shape;
}

/** Every field and list item within `shape`, parents first. */
export function fieldsOf(shape: Shape, path = ''): FieldAt[] {
  const inner: FieldAt[] = [];
  if (shape.kind === 'list') inner.push({ path: `${path}[]`, shape: shape.item });
  if (shape.kind === 'struct')
    for (const [name, field] of shape.fields) inner.push({ path: `${path}.${name}`, shape: field });
  return inner.flatMap((field) => [field, ...fieldsOf(field.shape, field.path)]);
}

const publicPackage = loadSchema({ alternateCommentMode: true }).lookup(
  'highwater.v1',
) as protobuf.Namespace;

export const operations: readonly Operation[] = [
  ...publicPackage.nestedArray
    .filter((item) => item instanceof protobuf.Service)
    .flatMap(grpcOperations),
  ...kafkaApis.flatMap(kafkaOperations),
];

/** For Kafka's protocol, returns the latest version. */
export function operationNamed(name: string): Operation {
  const found = operations.find((operation) => operation.name === name);
  if (found === undefined) throw new Error(`there is no operation ${name}`);
  return found;
}
