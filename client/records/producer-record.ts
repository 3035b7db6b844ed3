/** Records as users pass them, and their validation. */

import { isUint8Array } from 'node:util/types';
import { deliverAtHeader, parseDueMs } from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Time } from '../../proto/model/settings/units.ts';
import { describeSizeLimit } from '../../proto/records/produce-check.ts';
import {
  headerPair,
  isHeaderList,
  type RecordBytes,
  type RecordHeaders,
} from '../../proto/records/record-writer.ts';
import { formatValue, invalidRequest, toEpochMs } from '../validation.ts';

/** A record to send. Strings are encoded as UTF-8. */
export interface ProducerRecord {
  /** The name of an existing topic. */
  readonly topic: string;
  /**
   * The payload. A null value is a tombstone in a compacted topic.
   * @defaultValue null
   */
  readonly value?: RecordBytes;
  /**
   * Records with the same key go to the same partition, in order.
   * @defaultValue null
   */
  readonly key?: RecordBytes;
  /**
   * An object, a list of `[name, value]` pairs (names may repeat), or the headers of a consumed
   * record.
   * @defaultValue no headers
   */
  readonly headers?: RecordHeaders;
  /**
   * The partition to write to.
   * @defaultValue chosen by the partitioner
   */
  readonly partition?: number;
  /**
   * The time of the record, which is stored in whole milliseconds.
   * @defaultValue the time of the call
   */
  readonly timestamp?: Time;
  /**
   * The earliest time at which a queue delivers the record.
   * Consumers, readers and queues without `delays` ignore it.
   * @defaultValue no delay
   */
  readonly deliverAt?: Time;
}

type HeaderPair = readonly [name: string, value: RecordBytes];

const recordNames: Readonly<Record<keyof ProducerRecord, true>> = {
  topic: true,
  value: true,
  key: true,
  headers: true,
  partition: true,
  timestamp: true,
  deliverAt: true,
};
/** Ignored, so that a consumed record or a job can be forwarded as `{ ...record, topic }`. */
const consumedNames = new Set(['offset', 'leaderEpoch', 'attempt', 'maxAttempts', 'signal']);
/** Advice for the options of other libraries, and for misplaced ones. */
const advice = new Map([
  ['delay', 'to delay a job, use deliverAt: Date.now() + delay'],
  [
    'jobId',
    'jobs are not deduplicated by ID, so put it in the key and make the handler idempotent',
  ],
  ['attempts', 'set attempts on the queue'],
  ['repeat', 'for a repeating job, use schedule()'],
  ['messages', 'to send several records, use sendBatch()'],
  ['guard', 'pass the guard as an option, as in send(record, { guard })'],
  ['acks', 'pass acks as an option, as in send(record, { acks })'],
]);
/** September 2001. A smaller number is a delay or a time in seconds, and would be due at once. */
const minDeliverAtMs = 1e12;

/** Whether the records of an atomic send may belong in different partitions. */
export function maySpanPartitions(records: readonly ProducerRecord[]): boolean {
  const [first] = records;
  if (first === undefined) return false;
  return records.some(
    ({ topic, partition, key }) =>
      topic !== first.topic ||
      partition !== first.partition ||
      (partition === undefined && !isSameKey(key ?? null, first.key ?? null)),
  );
}

function isSameKey(a: string | Uint8Array | null, b: string | Uint8Array | null): boolean {
  return a === b || (a !== null && b !== null && Buffer.from(a).equals(Buffer.from(b)));
}

/** Returns the error for an invalid record, or undefined. */
export function findRecordError(record: ProducerRecord): HighwaterError | undefined {
  if (typeof record !== 'object' || record === null)
    return invalidRequest(
      `record: expected an object with a topic and a value, not ${String(record)}`,
    );
  const { topic, key, value, headers } = record;
  const timestamp = timestampOf(record);
  if (typeof topic !== 'string')
    return invalidRequest(
      'record.topic: expected a topic name, a result of defineTopic, or the topic of a defined queue',
    );
  for (const name in record) {
    // Comparing the usual names first keeps this off the profile of a fast producer.
    if (name === 'topic' || name === 'value' || name === 'key') continue;
    if (isUnknownField(record, name)) return unknownFieldError(name);
  }
  if (!isBytes(key)) return invalidRequest('record.key: expected a string, bytes or null');
  if (!isBytes(value))
    return invalidRequest(
      'record.value: expected a string, bytes or null; to send an object, use defineTopic or JSON.stringify',
    );
  if (timestamp !== undefined && !(Number.isSafeInteger(timestamp) && timestamp >= 0))
    return invalidRequest(
      `timestamp ${String(timestamp)}: expected whole milliseconds from 0, a Date or a Temporal.Instant`,
    );
  return headers === undefined ? undefined : findHeadersError(headers);
}

function isUnknownField(record: ProducerRecord, name: string): boolean {
  if (Object.hasOwn(recordNames, name)) return false;
  const value: unknown = Reflect.get(record, name);
  if (value === undefined) return false;
  const wasConsumed = 'offset' in record && 'timestamp' in record;
  return !(wasConsumed && (consumedNames.has(name) || typeof value === 'function'));
}

function unknownFieldError(name: string): HighwaterError {
  const accepted = Object.keys(recordNames).join(', ');
  const hint = advice.has(name) ? `; ${advice.get(name)}` : '';
  return invalidRequest(
    `record: unknown option ${formatValue(name)}; expected one of ${accepted}${hint}`,
  );
}

/**
 * Converts `timestamp` to a number, and moves `deliverAt` into its header. An invalid record is left for
 * the producer to reject.
 */
export function encodeTimes(record: ProducerRecord): ProducerRecord {
  if (typeof record?.timestamp !== 'object') return encodeDeliveryTime(record);
  return encodeDeliveryTime({ ...record, timestamp: toEpochMs(record.timestamp, 'timestamp') });
}

function encodeDeliveryTime(record: ProducerRecord): ProducerRecord {
  if (record?.deliverAt === undefined || findRecordError(record) !== undefined) return record;
  const { deliverAt, headers = [], ...rest } = record;
  const dueMs = toEpochMs(deliverAt, 'deliverAt');
  if (typeof dueMs !== 'number' || !(dueMs >= minDeliverAtMs && dueMs <= Number.MAX_SAFE_INTEGER))
    throw invalidRequest(
      `deliverAt ${formatValue(deliverAt)}: expected a Date or milliseconds since the Unix epoch, such as Date.now() + 5000`,
    );
  const others = headerPairs(headers).filter(([name]) => name !== deliverAtHeader);
  return { ...rest, headers: [...others, [deliverAtHeader, String(Math.ceil(dueMs))]] };
}

/** The timestamp of a record that has been through `encodeTimes`. */
export function timestampOf(record: ProducerRecord): number | undefined {
  return record.timestamp as number | undefined;
}

/** The due time in a valid record's headers, or 0. */
export function dueMsOf({ headers }: ProducerRecord): number {
  if (headers === undefined) return 0;
  const value = isHeaderList(headers)
    ? headerPairs(headers).findLast(([name]) => name === deliverAtHeader)?.[1]
    : headers[deliverAtHeader];
  if (value === undefined || value === null) return 0;
  return parseDueMs(typeof value === 'string' ? value : Buffer.from(value));
}

function findHeadersError(headers: RecordHeaders): HighwaterError | undefined {
  // Reject iterables such as Map, whose entries `Object.entries` would silently miss.
  const isObject = typeof headers === 'object' && headers !== null && !(Symbol.iterator in headers);
  if (!isObject && !Array.isArray(headers))
    return invalidRequest(`headers ${formatValue(headers)}: expected an object or a list of pairs`);
  for (const pair of headerPairs(headers) as readonly unknown[]) {
    if (!Array.isArray(pair))
      return invalidRequest(`header ${String(pair)}: expected a [name, value] pair`);
    const [name, value] = pair as readonly unknown[];
    if (typeof name !== 'string' || !isBytes(value))
      return invalidRequest(`header ${String(name)}: expected a string, bytes or null`);
  }
  return undefined;
}

export function headerPairs(headers: RecordHeaders): readonly HeaderPair[] {
  return isHeaderList(headers) ? headers.map(headerPair) : Object.entries(headers);
}

/** Avoids `instanceof`: under jsdom-style test globals even a Buffer is not a `Uint8Array`. */
function isBytes(value: unknown): boolean {
  return value === undefined || value === null || typeof value === 'string' || isUint8Array(value);
}

/**
 * Deep-copies a record, because the caller may reuse the object or its buffers after `send`
 * returns.
 */
export function copyRecord(record: ProducerRecord): ProducerRecord {
  const { topic, key, value, headers, partition, timestamp } = record;
  return {
    ...record,
    topic,
    key: copyBytes(key),
    value: copyBytes(value),
    ...(headers === undefined ? {} : { headers: headerPairs(headers).map(copyHeader) }),
    ...(partition === undefined ? {} : { partition }),
    ...(timestamp === undefined ? {} : { timestamp }),
  };
}

/** Like `copyRecord`, but throws if the record is invalid. */
export function copyValidRecord(record: ProducerRecord): ProducerRecord {
  const error = findRecordError(record);
  if (error !== undefined) throw error;
  return copyRecord(record);
}

function copyHeader([name, value]: HeaderPair): HeaderPair {
  return [name, copyBytes(value)];
}

function copyBytes(bytes: RecordBytes): RecordBytes {
  return isUint8Array(bytes) ? Buffer.from(bytes) : bytes;
}

/** Approximate memory use of a record that is not in a batch yet. */
export function estimateRecordBytes({ key, value, headers }: ProducerRecord): number {
  let bytes = 128 + (key?.length ?? 0) + (value?.length ?? 0);
  if (headers === undefined) return bytes;
  for (const [name, text] of headerPairs(headers)) bytes += name.length + (text?.length ?? 0);
  return bytes;
}

export function tooLargeError(record: ProducerRecord, maxBytes: number): HighwaterError {
  return new HighwaterError(
    'RECORD_TOO_LARGE',
    `a record of about ${estimateRecordBytes(record)} bytes for topic "${record.topic}" does not fit in a batch within ${describeSizeLimit(maxBytes)}`,
    { details: { maxBytes } },
  );
}
