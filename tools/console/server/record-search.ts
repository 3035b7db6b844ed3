/** Decides whether a record matches a search of the web console, and what looking at it cost. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RecordCursor, RecordHeader } from '../../../proto/records/record-cursor.ts';
import { maxFilteredJsonBytes } from '../messages.ts';
import { type Condition, FilterError, type Operator, parseFilter } from '../record-filter.ts';
import { invalidField, type RequestFields } from './request-fields.ts';

/** Decoding allocates an object per header, which could take gigabytes without a limit. */
export const maxDecodedHeaders = 1_000;
const maxKeyLength = 1_000;
const maxTextLength = 200;
const maxNumberLength = 32;
/** Each record and header counts as this many extra bytes, because empty ones take time too. */
const itemOverheadBytes = 64;
/** A record that its key rules out has only been fetched, which costs about this share of a search. */
const fetchShare = 1 / 8;

export interface Verdict {
  /** `too-large` is a value that a condition on a field would have to parse. */
  readonly kind: 'match' | 'miss' | 'too-large';
  /** The work, as the number of bytes that could be searched instead. */
  readonly cost: number;
}

/** A condition with its operand as bytes. */
type Test = Condition & { readonly bytes: Buffer };

export class RecordSearch {
  readonly #key: Buffer | undefined;
  readonly #text: string;
  readonly #textBytes: Buffer;
  readonly #tests: readonly Test[];
  readonly #fieldTests: readonly Test[];

  /** Reads the fields `key`, `where` and `search`, or throws INVALID_REQUEST. */
  static parse(fields: RequestFields): RecordSearch | undefined {
    const [key, where, text] = [fields.text('key'), fields.text('where'), fields.text('search')];
    if (key.length > maxKeyLength)
      throw invalidField('key', key, `at most ${maxKeyLength} characters`);
    if (text.length > maxTextLength)
      throw invalidField('search', text, `at most ${maxTextLength} characters`);
    try {
      return key + where + text === ''
        ? undefined
        : new RecordSearch(key, parseFilter(where), text);
    } catch (caught) {
      throw caught instanceof FilterError
        ? new HighwaterError('INVALID_REQUEST', caught.message)
        : caught;
    }
  }

  private constructor(key: string, conditions: readonly Condition[], text: string) {
    const tests = conditions.map((condition) => ({
      ...condition,
      bytes: Buffer.from(condition.text),
    }));
    this.#key = key === '' ? undefined : Buffer.from(key);
    this.#text = text;
    this.#textBytes = Buffer.from(text);
    this.#tests = tests.filter(({ subject }) => subject.kind !== 'field');
    this.#fieldTests = tests.filter(({ subject }) => subject.kind === 'field');
  }

  judge(record: RecordCursor): Verdict {
    const bytes = record.byteLength;
    const key = record.key();
    if (this.#key !== undefined && key?.equals(this.#key) !== true)
      return { kind: 'miss', cost: (bytes + itemOverheadBytes) * fetchShare };
    const parts = { key, value: record.value(), headers: record.headers(maxDecodedHeaders) };
    const passes = Math.max(1, this.#tests.length);
    const cost = passes * (bytes + itemOverheadBytes * (1 + parts.headers.length));
    if (!this.#hasText(parts) || !this.#tests.every((test) => passesOnBytes(test, parts)))
      return { kind: 'miss', cost };
    return { kind: this.#judgeFields(parts.value), cost };
  }

  #hasText({ key, value, headers }: Parts): boolean {
    const bytes = this.#textBytes;
    if (bytes.length === 0 || key?.includes(bytes) || value?.includes(bytes)) return true;
    return headers.some(
      (header) => header.key.includes(this.#text) || header.value?.includes(bytes),
    );
  }

  #judgeFields(value: Buffer | null): Verdict['kind'] {
    if (this.#fieldTests.length === 0) return 'match';
    if (value === null) return 'miss';
    if (value.length > maxFilteredJsonBytes) return 'too-large';
    const json = parseJson(value);
    return this.#fieldTests.every((test) => passesOnJson(test, json, value)) ? 'match' : 'miss';
  }
}

interface Parts {
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly RecordHeader[];
}

function passesOnBytes(test: Test, parts: Parts): boolean {
  const { subject } = test;
  if (subject.kind !== 'header')
    return compareBytes(test, subject.kind === 'key' ? parts.key : parts.value);
  return parts.headers.some(({ key, value }) => key === subject.name && compareBytes(test, value));
}

function compareBytes({ operator, json, bytes }: Test, found: Buffer | null): boolean {
  if (operator === 'contains') return found?.includes(bytes) === true;
  const isEqual = json === null ? found === null : found?.equals(bytes) === true;
  if (operator === '=' || operator === '!=') return isEqual === (operator === '=');
  if (found === null) return false;
  if (typeof json !== 'number') return isOrdered(operator, found.compare(bytes));
  return isOrdered(operator, toNumber(found.toString('utf8', 0, maxNumberLength + 1)) - json);
}

/** A record that lacks the field passes no test, not even `!=`. */
function passesOnJson(test: Test, document: unknown, source: Buffer): boolean {
  const { subject, operator, text, json } = test;
  const found = (subject.kind === 'field' ? subject.path : []).reduce(fieldOf, document);
  if (found === undefined) return false;
  // Parsing rounds a 64-bit ID, so its digits must appear in the record too.
  const mayBeNumber = !/^-?\d{16,}$/.test(text) || source.includes(test.bytes);
  const equals = (item: unknown): boolean => item === text || (item === json && mayBeNumber);
  if (operator === 'contains')
    return Array.isArray(found)
      ? found.some(equals)
      : typeof found === 'string' && found.includes(text);
  if (operator === '=' || operator === '!=') return equals(found) === (operator === '=');
  if (typeof json === 'number') return isOrdered(operator, toNumber(found) - json);
  return (
    typeof found === 'string' && isOrdered(operator, Number(found > text) - Number(found < text))
  );
}

/** Prices and IDs are often stored as text. */
function toNumber(value: unknown): number {
  if (typeof value === 'number') return value;
  const isNumeric =
    typeof value === 'string' && value.length <= maxNumberLength && value.trim() !== '';
  return isNumeric ? Number(value) : Number.NaN;
}

function isOrdered(operator: Operator, difference: number): boolean {
  if (difference === 0) return operator.endsWith('=');
  return operator.startsWith('<') ? difference < 0 : difference > 0;
}

function fieldOf(parent: unknown, name: string): unknown {
  const isOwn = typeof parent === 'object' && parent !== null && Object.hasOwn(parent, name);
  return isOwn ? (parent as Record<string, unknown>)[name] : undefined;
}

/** Only an object or a list has fields. Checking that first spares other text the cost of an exception. */
function parseJson(bytes: Buffer): unknown {
  const text = bytes.toString();
  try {
    return /^\s*[[{]/.test(text) ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}
