/**
 * The NDJSON record format shared by `produce` and `consume`, so that one can be piped to the
 * other.
 *
 * Bytes that are not UTF-8 are base64-encoded: in `key64` and `value64`, or as `{ "base64": … }` in
 * a header. A JSON value may be embedded without quoting. Headers are an object, or an array of
 * pairs when an object would lose duplicates or order.
 */
import { isUtf8 } from 'node:buffer';
import type { ProducerRecord } from '../../client/records/producer-record.ts';
import type { ReadRecord } from '../../client/records/read-record.ts';
import type { RecordHeaders } from '../../proto/records/record-writer.ts';
import { UsageError } from '../lib/command-line/command.ts';

/**
 * `topic` and `offset` record where a line was consumed and are ignored on input. So is `partition`
 * if the line has an offset.
 */
const fieldNames = [
  ...['value', 'value64', 'key', 'key64', 'headers', 'partition', 'timestamp'],
  ...['topic', 'offset'],
];

export function parseRecordJson(line: string, topic: string, lineNumber: number): ProducerRecord {
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    throw new UsageError(`line ${lineNumber}: invalid JSON`);
  }
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed))
    throw new UsageError(
      `line ${lineNumber}: expected a JSON object with fields such as value, key and headers`,
    );
  const fields: Readonly<Record<string, unknown>> = { ...parsed };
  const unknown = Object.keys(fields).find((name) => !fieldNames.includes(name));
  if (unknown !== undefined)
    throw new UsageError(
      `line ${lineNumber}: unknown field ${JSON.stringify(unknown)}; expected ${fieldNames.join(', ')}`,
    );
  const { partition, timestamp } = fields;
  if (partition !== undefined && typeof partition !== 'number')
    throw new UsageError(`line ${lineNumber}: partition must be a number`);
  if (timestamp !== undefined && typeof timestamp !== 'number')
    throw new UsageError(`line ${lineNumber}: timestamp must be a number of milliseconds`);
  return {
    topic,
    key: parseField(line, fields, 'key', lineNumber),
    value: parseField(line, fields, 'value', lineNumber),
    ...(fields['headers'] === undefined
      ? {}
      : { headers: parseHeaders(fields['headers'], lineNumber) }),
    ...(partition === undefined || fields['offset'] !== undefined ? {} : { partition }),
    ...(timestamp === undefined ? {} : { timestamp }),
  };
}

export function formatRecordJson(record: ReadRecord): string {
  return JSON.stringify({
    topic: record.topic,
    partition: record.partition,
    ...recordFields(record),
  });
}

export function recordFields(
  record: Pick<ReadRecord, 'timestamp' | 'key' | 'value' | 'headers'> & { offset: bigint | number },
): Readonly<Record<string, unknown>> {
  return {
    offset: Number(record.offset),
    timestamp: record.timestamp,
    ...formatField('key', record.key),
    ...formatField('value', record.value),
    ...(record.headers.length === 0 ? {} : { headers: formatHeaders(record.headers) }),
  };
}

type HeaderJson = string | null | { readonly base64: string };

function formatHeaders(headers: ReadRecord['headers']): unknown {
  const pairs = headers.map(({ key, value }): [string, HeaderJson] => {
    if (value === null) return [key, null];
    return [key, isUtf8(value) ? value.toString() : { base64: value.toString('base64') }];
  });
  const object = Object.fromEntries(pairs);
  // An object drops duplicate names and reorders numeric ones.
  const names = Object.keys(object);
  const isLossless =
    names.length === pairs.length && pairs.every(([name], index) => name === names[index]);
  return isLossless ? object : pairs;
}

function formatField(name: string, bytes: Buffer | null): Readonly<Record<string, string | null>> {
  if (bytes === null) return { [name]: null };
  return isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}64`]: bytes.toString('base64') };
}

function parseField(
  line: string,
  fields: Readonly<Record<string, unknown>>,
  name: string,
  lineNumber: number,
): string | Buffer | null {
  const encoded = fields[`${name}64`];
  const plain = fields[name];
  if (encoded !== undefined && plain !== undefined)
    throw new UsageError(`line ${lineNumber}: ${name} and ${name}64 cannot both be set`);
  if (encoded !== undefined) return decodeBase64(encoded, `line ${lineNumber}: ${name}64`);
  if (plain === undefined || plain === null) return null;
  return typeof plain === 'string'
    ? requireWellFormed(plain, `line ${lineNumber}: ${name}`)
    : rawMember(line, name);
}

/**
 * Rejects lone surrogates. JSON can escape them, but UTF-8 encoding would turn them into U+FFFD.
 */
function requireWellFormed(text: string, label: string): string {
  if (text.isWellFormed()) return text;
  throw new UsageError(
    `${label} contains an unpaired surrogate; use base64 for data that is not UTF-8`,
  );
}

/** Validates first, because `Buffer.from` skips invalid characters. Line breaks are allowed. */
function decodeBase64(encoded: unknown, label: string): Buffer {
  const digits =
    typeof encoded === 'string' ? encoded.replaceAll(/[\r\n]/g, '').replace(/={1,2}$/, '') : '?';
  if (/[^\w+/-]/.test(digits) || digits.length % 4 === 1)
    throw new UsageError(`${label} must be valid base64`);
  return Buffer.from(digits, 'base64');
}

function parseHeaders(value: unknown, lineNumber: number): RecordHeaders {
  if (typeof value !== 'object' || value === null)
    throw new UsageError(
      `line ${lineNumber}: headers must be an object or an array of [name, value] pairs`,
    );
  const pairs: unknown[] = Array.isArray(value) ? value : Object.entries(value);
  return pairs.map((pair): [string, string | Buffer | null] => {
    if (!Array.isArray(pair) || pair.length !== 2 || typeof pair[0] !== 'string')
      throw new UsageError(`line ${lineNumber}: each header must be a [name, value] pair`);
    const label = `line ${lineNumber}: header ${JSON.stringify(pair[0])}`;
    return [requireWellFormed(pair[0], label), parseHeaderValue(pair[1], label)];
  });
}

function parseHeaderValue(value: unknown, label: string): string | Buffer | null {
  if (value === null) return value;
  if (typeof value === 'string') return requireWellFormed(value, label);
  if (typeof value === 'object' && 'base64' in value) return decodeBase64(value.base64, label);
  throw new UsageError(`${label} must be a string, null or { "base64": … }`);
}

const jsonToken = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:,]/g;

/**
 * Returns the source text of a top-level member of a valid JSON object. Parsing and serializing it
 * again would round integers above 2^53, such as many IDs. The last duplicate wins.
 */
function rawMember(object: string, name: string): string {
  let depth = 0;
  let text = '';
  let previous = '';
  let member: { readonly name: string; readonly from: number } | undefined;
  for (const { 0: token, index } of object.matchAll(jsonToken)) {
    if (depth === 1 && token === ':')
      member = { name: JSON.parse(previous) as string, from: index };
    if (depth === 1 && ',}'.includes(token) && member?.name === name)
      text = object.slice(member.from + 1, index).trim();
    if ('{['.includes(token)) depth++;
    if ('}]'.includes(token)) depth--;
    previous = token;
  }
  return text;
}
