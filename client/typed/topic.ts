/** Topic definitions, which convert between typed records and the bytes that brokers store. */
import { inspect } from 'node:util';
import { isUint8Array } from 'node:util/types';
import { isTopicName, topicNameExpected } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicConfig } from '../../proto/model/settings/topic-config.ts';
import type { RecordHeader } from '../../proto/records/record-cursor.ts';
import type { RecordBytes } from '../../proto/records/record-writer.ts';
import type { ClientLog } from '../client-log.ts';
import { copyValidRecord, encodeTimes, type ProducerRecord } from '../records/producer-record.ts';
import type { ReadRecord } from '../records/read-record.ts';
import {
  invalidRequest,
  preview,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
} from '../validation.ts';
import {
  type Codec,
  codecs,
  encodeWith,
  type Format,
  type InputOf,
  type OutputOf,
  toCodec,
  toKeyCodec,
} from './codecs.ts';
import { andThen, isPending, orElse } from './maybe-async.ts';
import { isTemporary, revealValues, unexpectedValue } from './value-errors.ts';

/** The size and settings of a topic. */
export interface TopicOptions {
  /**
   * Number of partitions.
   * @defaultValue The cluster's `num.partitions`, or else 1.
   */
  readonly partitions?: number | undefined;
  /**
   * Replicas per partition.
   * @defaultValue The cluster's `default.replication.factor`, or else 3, or the number of machines if that is lower.
   */
  readonly replicationFactor?: number | undefined;
  /** Topic settings by name, such as `retention.ms`. Omitted settings use their defaults. */
  readonly config?: TopicConfig | undefined;
}

/** The argument of {@link defineTopic}. */
export interface TopicDefinition<Name extends string, Key extends Format, Value extends Format>
  extends TopicOptions {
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
 * Describes a topic's keys, values and settings. Pass the result to {@link Client.ensure}, which
 * creates the topic, and wherever a producer, consumer or reader takes a topic name.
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
  const { partitions, replicationFactor, config } = definition;
  const known = { name, key, value, partitions, replicationFactor, config, showValuesInErrors };
  rejectUnknownOptions(definition, known, 'defineTopic');
  validateCount(partitions ?? 1, 1, 'defineTopic: partitions');
  validateCount(replicationFactor ?? 1, 1, 'defineTopic: replicationFactor');
  validateOptions(config ?? {}, 'defineTopic: config');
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
    definition,
  );
}

/** A topic name with its settings and the codecs of its records. Created by {@link defineTopic}. */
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
  /** The declared number of partitions. */
  readonly partitions: number | undefined;
  /** The declared number of replicas. */
  readonly replicationFactor: number | undefined;
  /** The declared settings. */
  readonly config: TopicConfig | undefined;

  /** @internal */
  constructor(
    name: Name,
    key: Key,
    value: Value,
    showValuesInErrors: boolean,
    settings: TopicOptions,
  ) {
    this.showValuesInErrors = showValuesInErrors;
    this.name = name;
    this.key = key;
    this.value = value;
    this.partitions = settings.partitions;
    this.replicationFactor = settings.replicationFactor;
    this.config = settings.config;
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

/** Goes by shape, so that it accepts a definition from another copy of the client. */
export function isTopic(topic: unknown): topic is Topic {
  return typeof topic === 'object' && typeof (topic as Topic | null)?.value?.encode === 'function';
}

/** Returns the name of a definition. Anything else is left for the caller to validate. */
export function topicNameOf(topic: string | Topic): string {
  return isTopic(topic) ? topic.name : topic;
}

/** Returns only the settings that are declared. */
export function topicOptionsOf({ partitions, replicationFactor, config }: Topic): TopicOptions {
  const entries = Object.entries({ partitions, replicationFactor, config });
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/** The topic for dead letters: a name or a definition, alone or as `{ topic }`. */
export type DeadLetterTopic = string | Topic | { readonly topic: string | Topic };

/** Returns the name, for the caller to validate. */
export function deadLetterNameOf(deadLetter: DeadLetterTopic): string {
  if (typeof deadLetter === 'string' || isTopic(deadLetter)) return topicNameOf(deadLetter);
  if (typeof deadLetter === 'object' && deadLetter !== null)
    rejectUnknownOptions(deadLetter, { topic: true }, 'deadLetter');
  const name = topicNameOf(deadLetter?.topic);
  if (typeof name === 'string') return name;
  throw invalidRequest(
    `deadLetter ${preview(deadLetter)}: expected the name or definition of a topic, as in deadLetter: 'orders.failed'`,
  );
}

/**
 * Encodes typed keys and values, and `deliverAt`. Anything else is left for the producer to validate.
 * Returns a promise only if one of the codecs does.
 */
export function encodeRecord(
  record: {
    readonly topic: string | Topic;
    readonly key?: unknown;
    readonly value?: unknown;
  },
  log?: ClientLog,
): ProducerRecord | Promise<ProducerRecord> {
  const topic = record?.topic;
  if (!isTopic(topic)) return encodeTimes(record as ProducerRecord);
  const key = encodePart(topic, 'key', record.key ?? null, log);
  const value = encodePart(topic, 'value', record.value, log);
  if (!isPending(key) && !isPending(value))
    return encodeTimes({ ...record, topic: topic.name, key, value });
  // The caller may reuse the record and its buffers before the codec has finished.
  const known = copyValidRecord(
    encodeTimes({
      ...record,
      topic: topic.name,
      key: isPending(key) ? null : key,
      value: isPending(value) ? null : value,
    }),
  );
  const parts = [isPending(key) ? key : known.key, isPending(value) ? value : known.value];
  return mayBeDropped(
    Promise.all(parts.map((part) => Promise.resolve(part))).then(([key, value]) => ({
      ...known,
      key,
      value,
    })),
  );
}

/** A send that fails for another reason never awaits its codecs. */
function mayBeDropped<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => undefined);
  return promise;
}

function encodePart(
  topic: Topic,
  part: Part,
  input: unknown,
  log: ClientLog | undefined,
): RecordBytes | Promise<RecordBytes> {
  const codec = topic[part];
  if (input === null && codec.isNullable === true) return null;
  const onUnstable = log && (() => warnUnstable(log, topic.name, part));
  const encoded = orElse(
    () => andThen(encodeWith(codec, input, onUnstable), checkEncoded),
    (cause) => throwUnencodable(topic, part, cause),
  );
  return isPending(encoded) ? mayBeDropped(encoded) : encoded;
}

function warnUnstable(log: ClientLog, topic: string, part: Part): void {
  log.warn(
    'HIGHWATER_SCHEMA_UNSTABLE',
    `Each read of a ${part} of topic "${topic}" gives another result. Its schema computes something anew, such as a default, and a transform or store: 'input' keeps that from being stored. Set that field before you send.`,
    { topic },
  );
}

function checkEncoded(encoded: unknown): RecordBytes {
  if (typeof encoded === 'string' || isUint8Array(encoded)) return encoded;
  throw unexpectedValue('the codec to return bytes or a string', encoded);
}

function throwUnencodable({ name, showValuesInErrors }: Topic, part: Part, caught: unknown): never {
  const cause = showValuesInErrors ? revealValues(caught) : caught;
  const [code, problem] = isTemporary(cause)
    ? (['CODEC_UNAVAILABLE', `could not encode a ${part}`] as const)
    : (['SCHEMA_MISMATCH', `invalid ${part}`] as const);
  throw new HighwaterError(code, `${problem} for topic "${name}": ${reasonOf(cause)}`, {
    cause,
    details: { topic: name, part },
  });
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
  if (isTemporary(cause)) throw cause;
  throw new HighwaterError(
    'SCHEMA_MISMATCH',
    `invalid ${part} at offset ${offset} of ${topic}/${partition}: ${reasonOf(cause)}`,
    { cause, details: { topic, partition, offset: String(offset), part } },
  );
}

function reasonOf(cause: unknown): string {
  return Error.isError(cause) ? cause.message : preview(cause);
}
