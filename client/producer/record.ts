/** A record as a user gives it, and the check that it is one. */
import { isUint8Array } from 'node:util/types';
import { type Acks, acksLevels } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  headerPair,
  isHeaderList,
  type RecordBytes,
  type RecordHeaders,
} from '../../proto/records/record-writer.ts';
import {
  findUnknownOption,
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  validateChoice,
  validateOptions,
} from '../validation.ts';

/** What can be sent. Strings are UTF-8. */
export interface ProducerRecord {
  readonly topic: string;
  readonly value?: RecordBytes;
  /** Records of one key go to one partition, in order. */
  readonly key?: RecordBytes;
  /** An object; pairs where a name occurs more than once; or the headers of a record that was read. */
  readonly headers?: RecordHeaders;
  /** By number instead of by key. */
  readonly partition?: number;
  /** Milliseconds since 1970; the time of the call if absent. */
  readonly timestamp?: number;
}

type HeaderPair = readonly [name: string, value: RecordBytes];

/** For one send. */
export interface SendOptions {
  /** Instead of the producer's. */
  readonly acks?: Acks;
  readonly signal?: AbortSignal;
}

/** For many records at once. */
export interface SendBatchOptions extends SendOptions {
  /** All into one partition, the first one's, and all of them written or none. */
  readonly atomic?: boolean;
  /**
   * Atomic, and only if the partition's log ends here: otherwise OFFSET_MISMATCH. What a writer needs
   * that must be the only one, or that decided by what it has read.
   */
  readonly expectedOffset?: bigint;
}

const recordNames: Readonly<Record<keyof ProducerRecord, true>> = {
  topic: true,
  value: true,
  key: true,
  headers: true,
  partition: true,
  timestamp: true,
};
/** What each call takes. A condition under another name would be left out, and the record written. */
const optionNames = {
  send: { acks: true, signal: true },
  sendBatch: { acks: true, signal: true, atomic: true, expectedOffset: true },
  writer: { acks: true },
} as const;

/** The level of a send: a word that names none is refused, never taken for a weaker promise. */
export function levelOf(
  options: SendOptions | undefined,
  producers: Acks,
  call: keyof typeof optionNames,
): Acks {
  if (options === undefined) return producers;
  rejectUnknownOptions<object>(validateOptions(options, call), optionNames[call], call);
  const { acks } = options;
  return acks === undefined ? producers : validateChoice(acks, acksLevels, 'acks');
}

/** Why this is no record, or undefined. Checked before any byte of it is copied. */
export function faultOf(record: ProducerRecord): HighwaterError | undefined {
  if (typeof record !== 'object' || record === null)
    return invalidRequest(`a record is an object with a topic and a value, not ${String(record)}`);
  const { topic, key, value, headers, timestamp } = record;
  if (typeof topic !== 'string') return invalidRequest('a record names its topic');
  if (value === undefined) {
    const fault = findUnknownOption(record, recordNames, 'record');
    if (fault !== undefined) return fault;
  }
  if (!isBytes(key)) return invalidRequest('key: expected a string, bytes or null');
  if (!isBytes(value)) return invalidRequest('value: expected a string, bytes or null');
  if (timestamp !== undefined && !(Number.isSafeInteger(timestamp) && timestamp >= 0))
    return invalidRequest(`timestamp ${String(timestamp)}: expected whole milliseconds from 0`);
  return headers === undefined ? undefined : headersFault(headers);
}

function headersFault(headers: RecordHeaders): HighwaterError | undefined {
  // What has entries of its own, as a Map, shows none of them as an object.
  const isObject = typeof headers === 'object' && headers !== null && !(Symbol.iterator in headers);
  if (!isObject && !Array.isArray(headers))
    return invalidRequest(`headers ${formatValue(headers)}: expected an object or a list of pairs`);
  for (const pair of pairsOf(headers) as readonly unknown[]) {
    if (!Array.isArray(pair)) return invalidRequest(`header ${String(pair)}: expected a pair`);
    const [name, value] = pair as readonly unknown[];
    if (typeof name !== 'string' || !isBytes(value))
      return invalidRequest(`header ${String(name)}: expected a string, bytes or null`);
  }
  return undefined;
}

function pairsOf(headers: RecordHeaders): readonly HeaderPair[] {
  return isHeaderList(headers) ? headers.map(headerPair) : Object.entries(headers);
}

/** Bytes not by their class: in tests with a browser's globals not even a `Buffer` is a `Uint8Array` of theirs. */
function isBytes(value: unknown): boolean {
  return value === undefined || value === null || typeof value === 'string' || isUint8Array(value);
}

/** The record as it is at this moment: who sent it may use the same object, or the same memory, for the next one. */
export function copyOf(record: ProducerRecord): ProducerRecord {
  const { topic, key, value, headers, partition, timestamp } = record;
  return {
    ...record,
    topic,
    key: copied(key),
    value: copied(value),
    ...(headers === undefined ? {} : { headers: pairsOf(headers).map(copiedHeader) }),
    ...(partition === undefined ? {} : { partition }),
    ...(timestamp === undefined ? {} : { timestamp }),
  };
}

function copiedHeader([name, value]: HeaderPair): HeaderPair {
  return [name, copied(value)];
}

function copied(bytes: RecordBytes): RecordBytes {
  return isUint8Array(bytes) ? Buffer.from(bytes) : bytes;
}

/** Roughly what a waiting record holds in memory. */
export function bytesOf({ key, value, headers }: ProducerRecord): number {
  let bytes = 128 + (key?.length ?? 0) + (value?.length ?? 0);
  if (headers === undefined) return bytes;
  for (const [name, text] of pairsOf(headers)) bytes += name.length + (text?.length ?? 0);
  return bytes;
}

/** A record that no batch of its topic can hold. */
export function tooLargeError(record: ProducerRecord, bytesMax: number): HighwaterError {
  return new HighwaterError(
    'RECORD_TOO_LARGE',
    `a record of ${bytesOf(record)} bytes: ${record.topic} takes batches of ${bytesMax}`,
    { facts: { bytesMax } },
  );
}
