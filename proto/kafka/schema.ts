/**
 * The notation in which `messages/` describes Kafka's requests and responses. One table yields both
 * the TypeScript types and the codecs of every version:
 *
 * ```ts
 * { name: string.until(12), topicId: uuid.since(13), partitions: array({ index: int32 }) }
 * ```
 *
 * A decoded message has every field, with defaults for those that its version lacks. A message to
 * encode may omit any field, and fields that its version lacks are left out.
 */

export type ScalarKind =
  'bool' | 'int8' | 'int16' | 'uint16' | 'int32' | 'int64' | 'float64' | 'uuid';

export type FieldType =
  | { readonly kind: ScalarKind }
  | { readonly kind: 'string'; readonly isText?: boolean }
  | { readonly kind: 'bytes' | 'records' }
  | { readonly kind: 'array'; readonly element: FieldSpec }
  | { readonly kind: 'struct'; readonly fields: Fields };

export interface FieldSpec {
  readonly type: FieldType;
  readonly defaultValue: unknown;
  readonly minVersion: number;
  readonly maxVersion: number;
  /** The first version in which the field may be null. */
  readonly nullableFrom: number;
  readonly tag: number | undefined;
}

/** A field that decodes to `Output` and is encoded from `Input`. Modifiers return a new field. */
export class Field<Output, Input = Output> {
  /** Exists only for type inference. */
  declare readonly types: { readonly output: Output; readonly input: Input };
  readonly spec: FieldSpec;

  constructor(spec: FieldSpec) {
    this.spec = spec;
  }

  /** Sets the first version that has the field. */
  since(minVersion: number): Field<Output, Input> {
    return new Field({ ...this.spec, minVersion });
  }

  /** Sets the last version that has the field. */
  until(maxVersion: number): Field<Output, Input> {
    return new Field({ ...this.spec, maxVersion });
  }

  /** Replaces the type's default, which is zero, false or empty. */
  default(defaultValue: Output): Field<Output, Input> {
    return new Field({ ...this.spec, defaultValue });
  }

  /** Allows null, and makes it the default. Versions before `from` encode null as empty. */
  nullable(from = 0): Field<Output | null, Input | null> {
    return new Field({ ...this.spec, nullableFrom: from, defaultValue: null });
  }

  /** Moves the field to the tagged section of its struct, where it is sent only if it is set. */
  tagged(tag: number): Field<Output, Input> {
    return new Field({ ...this.spec, tag });
  }
}

interface AnyField {
  readonly spec: FieldSpec;
  readonly types: { readonly output: unknown; readonly input: unknown };
}

/** The fields of a struct, in wire order. */
export type Fields = Readonly<Record<string, AnyField>>;

export type Decoded<Struct extends Fields> = {
  readonly [Name in keyof Struct]: Struct[Name]['types']['output'];
};

export type Encodable<Struct extends Fields> = {
  readonly [Name in keyof Struct]?: Struct[Name]['types']['input'] | undefined;
};

function field<Output, Input = Output>(
  type: FieldType,
  defaultValue: unknown,
): Field<Output, Input> {
  const never = Number.POSITIVE_INFINITY;
  return new Field({
    type,
    defaultValue,
    minVersion: 0,
    maxVersion: never,
    nullableFrom: never,
    tag: undefined,
  });
}

/** Kafka's way to say "no ID". */
export const zeroUuid = '00000000-0000-0000-0000-000000000000';

export const bool = field<boolean>({ kind: 'bool' }, false);
export const int8 = field<number>({ kind: 'int8' }, 0);
export const int16 = field<number>({ kind: 'int16' }, 0);
export const uint16 = field<number>({ kind: 'uint16' }, 0);
export const int32 = field<number>({ kind: 'int32' }, 0);
/** Decoding clamps to the safe integers, because clients send 2^63 - 1 to mean "unlimited". */
export const int64 = field<number>({ kind: 'int64' }, 0);
export const float64 = field<number>({ kind: 'float64' }, 0);
/** A lower-case UUID with hyphens. */
export const uuid = field<string>({ kind: 'uuid' }, zeroUuid);
/** In a request, a name: the broker refuses the request if it exceeds `maxRequestNameLength`. */
export const string = field<string>({ kind: 'string' }, '');
/** A string in a request that may be longer than a name. Its handler must bound it. */
export const text = field<string>({ kind: 'string', isText: true }, '');
/** Opaque bytes. They are decoded as a copy, which can be kept without retaining the frame. */
export const bytes = field<Buffer, Uint8Array>({ kind: 'bytes' }, Buffer.alloc(0));
/**
 * Record batches, decoded as a view of the frame and encoded from unjoined chunks. Null decodes as
 * empty and is never encoded, because several clients fail on it (KAFKA-18646).
 */
export const records = field<Buffer, Uint8Array | readonly Uint8Array[]>(
  { kind: 'records' },
  Buffer.alloc(0),
);

export function struct<Struct extends Fields>(
  fields: Struct,
): Field<Decoded<Struct>, Encodable<Struct>> {
  return field({ kind: 'struct', fields }, Object.freeze(defaultsOf(fields)));
}

/** A list of values, or of structs with the given fields. */
export function array<Output, Input>(
  element: Field<Output, Input>,
): Field<readonly Output[], readonly Input[]>;
export function array<Struct extends Fields>(
  fields: Struct,
): Field<readonly Decoded<Struct>[], readonly Encodable<Struct>[]>;
export function array(element: Field<unknown> | Fields): AnyField {
  const { spec } = element instanceof Field ? element : struct(element);
  return field({ kind: 'array', element: spec }, Object.freeze([]));
}

/** The elements of a list, encoded one by one as they were found. See `EncodedList` in `codec.ts`. */
export interface EncodedElements {
  readonly length: number;
  chunks(): readonly Uint8Array[];
}

/** A list of structs that can be too long to hold as objects, or to encode in one tick. */
export function longArray<Struct extends Fields>(
  fields: Struct,
): Field<readonly Decoded<Struct>[], readonly Encodable<Struct>[] | EncodedElements> {
  return field({ kind: 'array', element: struct(fields).spec }, Object.freeze([]));
}

export function defaultsOf(fields: Fields): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(fields).map(([name, { spec }]) => [name, spec.defaultValue]),
  );
}

/** One of Kafka's APIs: a request, its response, and the versions that the tables describe. */
export interface KafkaApi<Request extends Fields = Fields, Response extends Fields = Fields> {
  readonly name: string;
  readonly key: number;
  readonly versions: readonly [min: number, max: number];
  /** The first version with compact lengths and tagged fields (KIP-482), if there is one. */
  readonly flexibleFrom?: number;
  /** The request may have `maxKafkaBulkRequestElements`. Its handler must serve them in slices. */
  readonly isBulk?: boolean;
  readonly request: Request;
  readonly response: Response;
}

export function defineApi<Request extends Fields, Response extends Fields>(
  api: KafkaApi<Request, Response>,
): KafkaApi<Request, Response> {
  return api;
}

/** A request as a broker receives it. */
export type RequestOf<Api extends KafkaApi> = Decoded<Api['request']>;
/** A response as a broker builds it. */
export type ResponseOf<Api extends KafkaApi> = Encodable<Api['response']>;
/** The element type of a list field, such as `ElementOf<ResponseOf<Api>['topics']>`. */
export type ElementOf<List extends readonly unknown[] | null | undefined> =
  NonNullable<List>[number];
