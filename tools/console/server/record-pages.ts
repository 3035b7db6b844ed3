/**
 * Reads and searches pages of records for the web console's topic browser. Every page is limited in records,
 * bytes and time. Long values are truncated and flagged.
 */

import { IndexedBatch } from '../../../broker/queue/indexed-batch.ts';
import { type BatchInspector } from '../../../broker/storage/compression/batch-inspector.ts';
import type { Client, ReadBatch, ReadStart } from '../../../client/index.ts';
import { isTopicName } from '../../../proto/metadata/topic-name.ts';
import { deadLetterHeaderPrefix } from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import type { RecordCursor, RecordHeader } from '../../../proto/records/record-cursor.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { FieldView, RecordsResponse, RecordView } from '../messages.ts';
import { invalidField, RequestFields } from './request-fields.ts';

export interface RecordsQuery {
  readonly topic: string;
  readonly partition: number;
  readonly from: ReadStart;
  readonly count: number;
  /** The replica to read from; the leader if absent. */
  readonly replica: number | undefined;
  readonly search: Search | undefined;
}

interface Search {
  readonly text: string;
  readonly bytes: Buffer;
  readonly scopes: readonly string[];
}

const maxRecords = 200;
const maxFieldBytes = 2_048;
const maxHeaders = 20;
const maxHeaderNameLength = 200;
const maxResponseBytes = 512 * 1024;
/** Has room for a lookup, a new TLS connection and a fetch at a round trip of 300 ms. */
const timeoutMs = 5_000;
const searchScopes = ['key', 'value', 'header'];
const maxSearchLength = 200;
const maxSearchBytes = 4 * 1024 * 1024;
const maxSearchMs = 1_000;
/** Shared by all searches on the node, which run on the same thread as produce requests. */
const searchBytesPerSecond = 16 * 1024 * 1024;
/** Each record and header counts as this many extra bytes, because empty ones take time too. */
const itemOverheadBytes = 64;
/** Decoding allocates an object per header, which could take gigabytes without a limit. */
export const maxDecodedHeaders = 1_000;

/** Parses URL query parameters, or throws INVALID_REQUEST. */
export function parseRecordsQuery(params: URLSearchParams): RecordsQuery {
  const fields = new RequestFields(params);
  const count = fields.has('count')
    ? Math.max(1, Math.min(fields.integer('count'), maxRecords))
    : 50;
  const from = fields.has('from') ? fields.position('from') : 'latest';
  return {
    topic: fields.required('topic'),
    partition: fields.has('partition') ? fields.integer('partition') : 0,
    from: from === 'latest' ? { last: count } : from,
    count,
    replica: fields.has('replica') ? fields.integer('replica') : undefined,
    search: fields.has('search')
      ? parseSearch(fields.text('search'), fields.text('in'))
      : undefined,
  };
}

function parseSearch(text: string, scope: string): Search {
  if (text.length > maxSearchLength)
    throw invalidField('search', text, `at most ${maxSearchLength} characters`);
  if (scope !== '' && !searchScopes.includes(scope))
    throw invalidField('in', scope, 'key, value or header');
  return { text, bytes: Buffer.from(text), scopes: scope === '' ? searchScopes : [scope] };
}

/** Returns a cursor before the first record of a batch that is in the reader's range. */
export type OpenBatch = (batch: ReadBatch) => Promise<RecordCursor>;

/** Opens batches for one user. `ReadBatch.cursor` would decompress them on the broker's event loop. */
export function batchOpener(inspector: BatchInspector, clock: Clock, principal: string): OpenBatch {
  return async ({ buffer, header, place }) => {
    const records = await inspector.readRecords(buffer, header, principal);
    const batch = await IndexedBatch.open(buffer, header, records, clock);
    return batch.cursorBefore(batch.indexFrom(place.from));
  };
}

/** Reads one page, stopping at the current high watermark. */
export type ReadRecords = (
  client: Client,
  query: RecordsQuery,
  requestSignal: AbortSignal,
  open: OpenBatch,
) => Promise<RecordsResponse>;

/**
 * Returns a reader that limits concurrent reads per partition (row rule connection-floods). Each read
 * fetches megabytes over a shared connection, so a hundred at once would all time out.
 */
export function createRecordPageReader(clock: Clock): ReadRecords {
  const queue = new FairSemaphore(clock, { each: 2 });
  const throttle = new TokenBucket(clock, searchBytesPerSecond);
  return async (client, query, requestSignal, open) => {
    const { topic, partition, replica } = query;
    const timeout = new AbortController();
    const timer = clock.after(timeoutMs, () => timeout.abort());
    const signal = AbortSignal.any([timeout.signal, requestSignal]);
    try {
      const queueKey = `${topic}/${partition} at ${replica}`;
      return await queue.run(
        queueKey,
        () => readPage(client, query, open, { clock, throttle, signal }),
        signal,
      );
    } catch (caught) {
      if (!timeout.signal.aborted) throw caught;
      const text = `reading ${topic}/${partition} timed out after ${timeoutMs / 1000} s; the partition may have no leader, or its broker may be unreachable`;
      throw new HighwaterError('DEADLINE_EXCEEDED', text, { cause: caught });
    } finally {
      timer.cancel();
    }
  };
}

function readBatches(
  client: Client,
  { topic, partition, from, replica }: Omit<RecordsQuery, 'count' | 'search'>,
  signal: AbortSignal,
) {
  const source = replica === undefined ? {} : { readFrom: replica };
  return client
    .reader({
      topic,
      partition,
      from,
      to: 'latest',
      level: 'any',
      maxPrefetchBytes: 1024 * 1024,
      signal,
      ...source,
    })
    .batches();
}

async function readPage(
  client: Client,
  query: RecordsQuery,
  open: OpenBatch,
  { clock, throttle, signal }: { clock: Clock; throttle: TokenBucket; signal: AbortSignal },
): Promise<RecordsResponse> {
  const { partition, count, search } = query;
  const records: RecordView[] = [];
  const scanned = { scannedRecords: 0, scannedBytes: 0 };
  const lane = schedulerOf(clock).background;
  let deadlineMs: number | undefined;
  let responseBytes = 0;
  let next: string | null = null;
  if (search !== undefined) await throttle.take(0);
  for await (const batch of readBatches(client, query, signal)) {
    deadlineMs ??= clock.now() + maxSearchMs;
    const cursor = await open(batch);
    const { place } = batch;
    while (cursor.next() && cursor.offset < (place.to ?? Number.POSITIVE_INFINITY)) {
      const isSearchOver =
        search !== undefined &&
        next !== null &&
        (scanned.scannedBytes >= maxSearchBytes || clock.now() > deadlineMs);
      // Report the page as truncated only after seeing a record that does not fit.
      if (isSearchOver || records.length >= count || responseBytes > maxResponseBytes)
        return { records, next, ...scanned, isTruncated: true };
      const parts = {
        key: cursor.key(),
        value: cursor.value(),
        headers: cursor.headers(maxDecodedHeaders),
      };
      if (search === undefined || matches(parts, search)) {
        const view = toRecordView(partition, cursor, parts.headers);
        records.push(view);
        responseBytes += JSON.stringify(view).length;
      }
      const bytes = [parts, ...parts.headers].reduce(
        (sum, { key, value }) => sum + (key?.length ?? 0) + (value?.length ?? 0),
        0,
      );
      next = String(cursor.offset + 1);
      scanned.scannedRecords++;
      scanned.scannedBytes += bytes;
      if (search !== undefined)
        await throttle.take(bytes + itemOverheadBytes * (1 + parts.headers.length));
      if (lane.mustYield()) await lane.yield();
    }
  }
  return { records, next, ...scanned, isTruncated: false };
}

function matches(
  record: { key: Buffer | null; value: Buffer | null; headers: readonly RecordHeader[] },
  { text, bytes, scopes }: Search,
): boolean {
  return scopes.some((scope) =>
    scope === 'key' || scope === 'value'
      ? record[scope]?.includes(bytes)
      : record.headers.some(({ key, value }) => key.includes(text) || value?.includes(bytes)),
  );
}

/** Returns a cursor at the record that the `topic`, `partition` and `offset` fields name. */
export async function readRecord(
  client: Client,
  fields: RequestFields,
  signal: AbortSignal,
  open: OpenBatch,
): Promise<RecordCursor> {
  const [topic, partition, offset] = [
    fields.required('topic'),
    fields.integer('partition'),
    fields.integer('offset'),
  ];
  const query = { topic, partition, from: { offset: BigInt(offset) }, replica: undefined };
  for await (const batch of readBatches(client, query, signal)) {
    const cursor = await open(batch);
    if (cursor.next() && cursor.offset === offset) return cursor;
    if (cursor.header.lastOffset >= offset) break;
  }
  throw new HighwaterError(
    'OFFSET_OUT_OF_RANGE',
    `${topic}/${partition} has no record at offset ${offset}; it may have been deleted or compacted`,
  );
}

/** Returns where a dead letter came from, or undefined for any other record. */
export function deadLetterSource(headers: readonly RecordHeader[]): TopicPartition | undefined {
  const read = (name: string): string =>
    headers.find(({ key }) => key === deadLetterHeaderPrefix + name)?.value?.toString() ?? '';
  const [topic, partition] = [read('topic'), read('partition')];
  return isTopicName(topic) && /^\d{1,9}$/.test(partition)
    ? { topic, partition: Number(partition) }
    : undefined;
}

function toRecordView(
  partition: number,
  record: RecordCursor,
  headers: readonly RecordHeader[],
): RecordView {
  return {
    partition,
    source: deadLetterSource(headers)?.topic ?? null,
    offset: String(record.offset),
    timestamp: record.timestamp,
    leaderEpoch: record.header.leaderEpoch,
    key: toFieldView(record.key()),
    value: toFieldView(record.value()),
    headers: headers
      .slice(0, maxHeaders)
      .map(({ key, value }) => [truncateHeaderName(key), toFieldView(value)] as const),
    headerCount: record.headerCount(),
  };
}

function truncateHeaderName(name: string): string {
  return name.length > maxHeaderNameLength ? `${name.slice(0, maxHeaderNameLength)}…` : name;
}

const decoder = new TextDecoder('utf-8', { fatal: true });

function toFieldView(bytes: Buffer | null): FieldView | null {
  if (bytes === null) return null;
  const text = decodeText(bytes.subarray(0, maxFieldBytes), bytes.length > maxFieldBytes);
  // In hex a byte takes two characters.
  const shownBytes = text === undefined ? maxFieldBytes / 2 : maxFieldBytes;
  return {
    form: text === undefined ? 'hex' : 'text',
    shown: text ?? bytes.subarray(0, shownBytes).toString('hex'),
    bytes: bytes.length,
    isTruncated: bytes.length > shownBytes,
  };
}

/** Returns undefined unless the bytes are printable UTF-8. */
function decodeText(bytes: Buffer, isTruncated: boolean): string | undefined {
  if (bytes.some((byte) => byte < 9 || (byte > 13 && byte < 32))) return undefined;
  for (let dropped = 0; dropped <= (isTruncated ? 3 : 0); dropped++) {
    try {
      return decoder.decode(bytes.subarray(0, bytes.length - dropped));
    } catch {
      // Truncation may have split the last character. Retry with one byte fewer.
    }
  }
  return undefined;
}
