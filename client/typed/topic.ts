/** Topic definitions, which convert between typed records and the bytes that brokers store. */
import { inspect } from 'node:util';
import { isNativeError, isUint8Array } from 'node:util/types';
import { isTopicName, topicNameExpected } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { RecordHeader } from '../../proto/records/record-cursor.ts';
import type { RecordBytes } from '../../proto/records/record-writer.ts';
import { encodeDeliveryTime, type ProducerRecord } from '../records/producer-record.ts';
import type { ReadRecord } from '../records/read-record.ts';
import { invalidRequest, preview, rejectUnknownOptions, validateOptions } from '../validation.ts';
import {
  andThen,
  type Codec,
  codecs,
  type Format,
  type InputOf,
  isPending,
  type OutputOf,
  toCodec,
  toKeyCodec,
} from './codecs.ts';
import { revealValues, unexpectedValue } from './value-errors.ts';

/** The argument of {@link defineTopic}. */
export interface TopicDefinition<Name extends string, Key extends Format, Value extends Format> {
  /** The topic name. */
  readonly name: Name;
  /**
   * A codec or a schema. With a schema, strings are stored as text and other keys as JSON.
   * @defaultValue an optional string
   */
  readonly key?: Key;
  /** A codec, or a schema for values that are stored as JSON. */
  readonly value: Value;
  /**
   * Whether `SCHEMA_MISMATCH` errors quote the offending values, which then reach logs and dead letters.
   * @defaultValue false
   */
  readonly showValuesInErrors?: boolean;
}

/** The record that a producer accepts for a topic name or definition. */
export type RecordFor<T extends string | Topic> = { readonly topic: T } & NoInfer<
  T extends Topic
    ? Omit<ProducerRecord, 'topic' | 'key' | 'value'> & {
        readonly topic: T;
        readonly value: InputOf<T['value']>;
      } & (null extends InputOf<T['key']>
          ? { readonly key?: InputOf<T['key']> | undefined }
          : { readonly key: InputOf<T['key']> })
    : ProducerRecord
>;

/** The record that a consumer or reader delivers for a topic name or definition. */
export type RecordOf<T extends string | Topic> = T extends Topic
  ? TypedRecord<T['name'], OutputOf<T['key']>, OutputOf<T['value']>>
  : ReadRecord;

type Part = 'key' | 'value';

/**
 * Describes a topic's keys and values. Pass the result wherever a producer, consumer or reader takes
 * a topic name. It does not create the topic.
 *
 * @example
 * const orders = defineTopic({ name: 'orders', value: z.object({ item: z.string() }) });
 * await producer.send({ topic: orders, value: { item: 'book' } });
 */
export function defineTopic<
  Name extends string,
  Value extends Format,
  Key extends Format = Codec<string | null>,
>(
  definition: TopicDefinition<Name, Key, Value>,
): NoInfer<
  Topic<Name, Codec<InputOf<Key>, OutputOf<Key>>, Codec<InputOf<Value>, OutputOf<Value>>>
> {
  const {
    name,
    key = codecs.nullable(codecs.string()),
    value,
    showValuesInErrors = false,
  } = validateOptions(definition, 'defineTopic');
  rejectUnknownOptions(definition, { name, key, value, showValuesInErrors }, 'defineTopic');
  if (typeof showValuesInErrors !== 'boolean')
    throw invalidRequest(
      `showValuesInErrors ${preview(showValuesInErrors)}: expected true or false`,
    );
  if (typeof name !== 'string' || !isTopicName(name))
    throw invalidRequest(`defineTopic: name ${preview(name)}: expected ${topicNameExpected}`);
  return new Topic(
    name,
    toKeyCodec(key, 'defineTopic: key') as Codec<InputOf<Key>, OutputOf<Key>>,
    toCodec(value, 'defineTopic: value') as Codec<InputOf<Value>, OutputOf<Value>>,
    showValuesInErrors,
  );
}

/** A topic name with the codecs of its records. Created by {@link defineTopic}. */
export class Topic<
  Name extends string = string,
  Key extends Codec = Codec,
  Value extends Codec = Codec,
> {
  /** The topic name. */
  readonly name: Name;
  /** The codec for keys. */
  readonly key: Key;
  /** The codec for values. */
  readonly value: Value;
  /** Whether errors quote the offending values. */
  readonly showValuesInErrors: boolean;

  /** @internal */
  constructor(name: Name, key: Key, value: Value, showValuesInErrors: boolean) {
    this.showValuesInErrors = showValuesInErrors;
    this.name = name;
    this.key = key;
    this.value = value;
  }

  /**
   * Decodes an untyped record, such as one from `batches()` or from a dead-letter topic.
   * @throws `SCHEMA_MISMATCH` if its key or value is invalid.
   */
  async decode(record: ReadRecord): Promise<TypedRecord<string, OutputOf<Key>, OutputOf<Value>>> {
    return (await decodeRecord(this, record)) as TypedRecord<
      string,
      OutputOf<Key>,
      OutputOf<Value>
    >;
  }
}

/** A record whose key and value were decoded by a {@link Topic}. */
export class TypedRecord<Name extends string = string, Key = unknown, Value = unknown> {
  /** The topic name. Comparing it narrows the type in a consumer of several topics. */
  readonly topic: Name;
  /** The partition number. */
  readonly partition: number;
  /** The record's offset in its partition. */
  readonly offset: bigint;
  /** Milliseconds since the Unix epoch. */
  readonly timestamp: number;
  /** The decoded key. */
  readonly key: Key;
  /** The decoded value. */
  readonly value: Value;
  /** The headers in their original order. Names may repeat. */
  readonly headers: readonly RecordHeader[];
  readonly #raw: ReadRecord;

  /** @internal */
  constructor(raw: ReadRecord, key: Key, value: Value) {
    this.topic = raw.topic as Name;
    this.partition = raw.partition;
    this.offset = raw.offset;
    this.timestamp = raw.timestamp;
    this.key = key;
    this.value = value;
    this.headers = raw.headers;
    this.#raw = raw;
  }

  /** The record as stored, with its bytes, topic ID and leader epoch. */
  get raw(): ReadRecord {
    return this.#raw;
  }

  /** The value of the first header with this name, or undefined if there is none. */
  header(name: string): Buffer | null | undefined {
    return this.#raw.header(name);
  }

  /** The stored value as UTF-8 text. */
  text(): string {
    return this.#raw.text();
  }

  /** The stored value parsed as JSON, before the schema is applied. */
  json(): unknown {
    return this.#raw.json();
  }

  /** Returns the record's fields, with the offset as a string because JSON has no bigint. */
  toJSON(): Record<string, unknown> {
    return { ...this.#raw.toJSON(), key: this.key, value: this.value };
  }

  /** Returns the fields that `console.log` shows. */
  [inspect.custom](): Record<string, unknown> {
    return { ...this.#raw[inspect.custom](), key: this.key, value: this.value };
  }
}

/** Returns the name of a definition. Anything else is left for the caller to validate. */
export function topicNameOf(topic: string | Topic): string {
  return topic instanceof Topic ? topic.name : topic;
}

/** Encodes typed keys and values, and `deliverAt`. Anything else is left for the producer to validate. */
export function encodeRecord(record: {
  readonly topic: string | Topic;
  readonly key?: unknown;
  readonly value?: unknown;
}): ProducerRecord {
  const topic = record?.topic;
  if (typeof topic === 'string' || !(topic instanceof Topic))
    return encodeDeliveryTime(record as ProducerRecord);
  return encodeDeliveryTime({
    ...record,
    topic: topic.name,
    key: encodePart(topic, 'key', topic.key, record.key ?? null),
    value: encodePart(topic, 'value', topic.value, record.value),
  });
}

function encodePart(
  { name, showValuesInErrors }: Topic,
  part: Part,
  codec: Codec,
  input: unknown,
): RecordBytes {
  if (input === null && codec.isNullable === true) return null;
  try {
    const encoded: unknown = codec.encode(input);
    if (typeof encoded === 'string' || isUint8Array(encoded)) return encoded;
    if (isPending(encoded)) encoded.catch(() => undefined);
    throw unexpectedValue('the codec to return bytes or a string', encoded);
  } catch (caught) {
    const cause = showValuesInErrors ? revealValues(caught) : caught;
    throw new HighwaterError(
      'SCHEMA_MISMATCH',
      `invalid ${part} for topic "${name}": ${reasonOf(cause)}`,
      { cause, details: { topic: name, part } },
    );
  }
}

/** Returns a promise only if one of the codecs does. */
export function decodeRecord(topic: Topic, raw: ReadRecord): TypedRecord | Promise<TypedRecord> {
  return andThen(decodePart(topic, raw, 'key'), (key) =>
    andThen(decodePart(topic, raw, 'value'), (value) => new TypedRecord(raw, key, value)),
  );
}

function decodePart(topic: Topic, raw: ReadRecord, part: Part): unknown {
  const codec = topic[part];
  const bytes = raw[part];
  if (bytes === null && codec.isNullable === true) return null;
  try {
    if (bytes === null)
      throw new Error(`the record has no ${part}; codecs.nullable() accepts that`);
    const decoded = codec.decode(bytes);
    return isPending(decoded)
      ? decoded.catch((cause: unknown) => throwUndecodable(topic, raw, part, cause))
      : decoded;
  } catch (cause) {
    return throwUndecodable(topic, raw, part, cause);
  }
}

function throwUndecodable(
  { showValuesInErrors }: Topic,
  { topic, partition, offset }: ReadRecord,
  part: Part,
  caught: unknown,
): never {
  const cause = showValuesInErrors ? revealValues(caught) : caught;
  if ((cause as { readonly retriable?: unknown } | undefined)?.retriable === true) throw cause;
  throw new HighwaterError(
    'SCHEMA_MISMATCH',
    `invalid ${part} at offset ${offset} of ${topic}/${partition}: ${reasonOf(cause)}`,
    { cause, details: { topic, partition, offset: String(offset), part } },
  );
}

function reasonOf(cause: unknown): string {
  return isNativeError(cause) ? cause.message : preview(cause);
}
