/**
 * Records as JSON, one a line, the same for `produce` and `consume`, so that one feeds the other. Bytes
 * that are not UTF-8 travel as base64 under `key64` and `value64`, and in headers as `{ "base64": … }`; a
 * value that is itself JSON may be given as it is. Headers are an object, or pairs where
 * an object could not hold them.
 */
import { isUtf8 } from 'node:buffer';
import type { RecordHeaders } from '../../proto/records/record-writer.ts';
import type { ProducerRecord } from '../producer/record.ts';
import type { ReadRecord } from '../reader/read-record.ts';
import { UsageError } from './command.ts';
import { memberText } from './member-text.ts';

/** What a record may have. Topic and offset say where one was consumed, as does a partition beside them. */
const fieldNames = [
  ...['value', 'value64', 'key', 'key64', 'headers', 'partition', 'timestamp'],
  ...['topic', 'offset'],
];

/** Reads one line; `at` names the line in a mistake. */
export function recordOfJson(line: string, topic: string, at: number): ProducerRecord {
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    throw new UsageError(`line ${at}: this is not JSON`);
  }
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed))
    throw new UsageError(`line ${at}: expected an object with value, key, headers`);
  const fields: Readonly<Record<string, unknown>> = { ...parsed };
  const unknown = Object.keys(fields).find((name) => !fieldNames.includes(name));
  if (unknown !== undefined)
    throw new UsageError(
      `line ${at}: ${JSON.stringify(unknown)} is no field of a record; expected ${fieldNames.join(', ')}`,
    );
  const { partition, timestamp } = fields;
  if (partition !== undefined && typeof partition !== 'number')
    throw new UsageError(`line ${at}: partition is a number`);
  if (timestamp !== undefined && typeof timestamp !== 'number')
    throw new UsageError(`line ${at}: timestamp is a number of milliseconds`);
  return {
    topic,
    key: bytesOf(line, fields, 'key', at),
    value: bytesOf(line, fields, 'value', at),
    ...(fields['headers'] === undefined ? {} : { headers: headersOf(fields['headers'], at) }),
    ...(partition === undefined || fields['offset'] !== undefined ? {} : { partition }),
    ...(timestamp === undefined ? {} : { timestamp }),
  };
}

/** One record as one line of JSON. */
export function jsonOfRecord(record: ReadRecord): string {
  return JSON.stringify({
    topic: record.topic,
    partition: record.partition,
    offset: Number(record.offset),
    timestamp: record.timestamp,
    ...textField('key', record.key),
    ...textField('value', record.value),
    ...(record.headers.length === 0 ? {} : { headers: jsonOfHeaders(record.headers) }),
  });
}

type HeaderJson = string | null | { readonly base64: string };

function jsonOfHeaders(headers: ReadRecord['headers']): unknown {
  const pairs = headers.map(({ key, value }): [string, HeaderJson] => {
    if (value === null) return [key, null];
    return [key, isUtf8(value) ? value.toString() : { base64: value.toString('base64') }];
  });
  const object = Object.fromEntries(pairs);
  // A name that occurs twice, or looks like a number, would not come back in its place.
  const names = Object.keys(object);
  const isFaithful =
    names.length === pairs.length && pairs.every(([name], index) => name === names[index]);
  return isFaithful ? object : pairs;
}

function textField(name: string, bytes: Buffer | null): Readonly<Record<string, string | null>> {
  if (bytes === null) return { [name]: null };
  return isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}64`]: bytes.toString('base64') };
}

function bytesOf(
  line: string,
  fields: Readonly<Record<string, unknown>>,
  name: string,
  at: number,
): string | Buffer | null {
  const coded = fields[`${name}64`];
  const plain = fields[name];
  if (coded !== undefined && plain !== undefined)
    throw new UsageError(`line ${at}: it has ${name} and ${name}64; expected one of them`);
  if (coded !== undefined) return bytesOfBase64(coded, `line ${at}: ${name}64`);
  if (plain === undefined || plain === null) return null;
  return typeof plain === 'string' ? whole(plain, `line ${at}: ${name}`) : memberText(line, name);
}

/** JSON can escape half of a pair of surrogates, for which UTF-8 has no bytes: U+FFFD would be written. */
function whole(text: string, what: string): string {
  if (text.isWellFormed()) return text;
  throw new UsageError(`${what} has half a character; bytes that are not UTF-8 travel as base64`);
}

/** `Buffer.from` leaves out what is no base64, and so makes other bytes of it. Line ends are often in it. */
function bytesOfBase64(coded: unknown, what: string): Buffer {
  const digits =
    typeof coded === 'string' ? coded.replaceAll(/[\r\n]/g, '').replace(/={1,2}$/, '') : '?';
  if (/[^\w+/-]/.test(digits) || digits.length % 4 === 1)
    throw new UsageError(`${what} is base64 text`);
  return Buffer.from(digits, 'base64');
}

function headersOf(value: unknown, at: number): RecordHeaders {
  if (typeof value !== 'object' || value === null)
    throw new UsageError(`line ${at}: headers is an object of texts, or a list of pairs`);
  const pairs: unknown[] = Array.isArray(value) ? value : Object.entries(value);
  return pairs.map((pair): [string, string | Buffer | null] => {
    if (!Array.isArray(pair) || pair.length !== 2 || typeof pair[0] !== 'string')
      throw new UsageError(`line ${at}: a header is a pair of a name and a text`);
    const what = `line ${at}: header ${JSON.stringify(pair[0])}`;
    return [whole(pair[0], what), headerValueOf(pair[1], what)];
  });
}

function headerValueOf(value: unknown, what: string): string | Buffer | null {
  if (value === null) return value;
  if (typeof value === 'string') return whole(value, what);
  if (typeof value === 'object' && 'base64' in value) return bytesOfBase64(value.base64, what);
  throw new UsageError(`${what} is a text, null or { "base64": … }`);
}
