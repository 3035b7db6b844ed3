/**
 * Reads and searches pages of records for the web console's topic browser. Every page is limited in records,
 * bytes and time. Long values are truncated and flagged.
 */

import { IndexedBatch } from '../../../broker/queue/indexed-batch.ts';
import { type BatchInspector } from '../../../broker/storage/compression/batch-inspector.ts';
import { awaitTopic } from '../../../client/context/topic-lookup.ts';
import type { Client, ReadBatch, ReadEnd, ReadStart } from '../../../client/index.ts';
import { resolveStart, selectPartitions } from '../../../client/reader/offset-resolver.ts';
import { isTopicName } from '../../../proto/metadata/topic-name.ts';
import { deadLetterHeaderPrefix } from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber, type TopicPartition } from '../../../proto/model/ids.ts';
import type { RecordCursor, RecordHeader } from '../../../proto/records/record-cursor.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { FieldView, RecordsResponse, RecordView } from '../messages.ts';
import { maxDecodedHeaders, RecordSearch } from './record-search.ts';
import { RequestFields } from './request-fields.ts';

export interface RecordsQuery {
  readonly topic: string;
  readonly partition: number;
  readonly from: ReadStart;
  readonly count: number;
  /** The replica to read from; the leader if absent. */
  readonly replica: number | undefined;
  /** Reads backwards from before this offset or from the end, instead of forwards from `from`. */
  readonly before: number | 'end' | undefined;
  readonly search: RecordSearch | undefined;
}

const maxRecords = 200;
const maxFieldBytes = 2_048;
const maxHeaders = 20;
const maxHeaderNameLength = 200;
const maxResponseBytes = 512 * 1024;
/** Has room for a lookup, a new TLS connection and a fetch at a round trip of 300 ms. */
const timeoutMs = 5_000;
const maxSearchBytes = 4 * 1024 * 1024;
const maxSearchMs = 1_000;
/** Shared by all searches on the node, which run on the same thread as produce requests. */
const searchBytesPerSecond = 16 * 1024 * 1024;
/** Backwards, the log is read in windows of offsets. They start small, because the size of the records is unknown. */
const firstWindow = 256;
const windowGrowth = 8;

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
    before: fields.has('before') ? parseBefore(fields) : undefined,
    search: RecordSearch.parse(fields),
  };
}

function parseBefore(fields: RequestFields): RecordsQuery['before'] {
  return fields.text('before') === 'end' ? 'end' : fields.integer('before');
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
        () => new PageRead({ client, query, open, clock, throttle, signal }).run(),
        signal,
      );
    } catch (caught) {
      if (!timeout.signal.aborted) throw caught;
      const text = `reading ${topic}/${partition} timed out after ${timeoutMs / 1000} s; the partition may have no leader, or its broker may be unreachable${query.search ? ', or this node may be busy with other searches' : ''}`;
      throw new HighwaterError('DEADLINE_EXCEEDED', text, { cause: caught });
    } finally {
      timer.cancel();
    }
  };
}

function readBatches(
  client: Client,
  {
    topic,
    partition,
    from,
    replica,
  }: Pick<RecordsQuery, 'topic' | 'partition' | 'from' | 'replica'>,
  signal: AbortSignal,
  to: ReadEnd = 'latest',
) {
  const source = replica === undefined ? {} : { readFrom: replica };
  return client
    .reader({
      topic,
      partition,
      from,
      to,
      level: 'any',
      maxPrefetchBytes: 1024 * 1024,
      signal,
      ...source,
    })
    .batches();
}

interface PageContext {
  readonly client: Client;
  readonly query: RecordsQuery;
  readonly open: OpenBatch;
  readonly clock: Clock;
  readonly throttle: TokenBucket;
  readonly signal: AbortSignal;
}

/** The matches in a range of offsets, oldest first. */
interface Window {
  readonly kind: 'read';
  readonly matches: RecordView[];
  oldestMs: number | undefined;
}

/** One request for records, with its budget of work. */
class PageRead {
  readonly #context: PageContext;
  readonly #scanned = { scannedRecords: 0, scannedBytes: 0, skippedRecords: 0 };
  /** Only a search costs anything. */
  #cost = 0;
  #deadlineMs = Infinity;

  constructor(context: PageContext) {
    this.#context = context;
  }

  async run(): Promise<RecordsResponse> {
    const { query, throttle } = this.#context;
    if (query.search !== undefined) await throttle.take(0);
    const page = query.before === undefined ? this.#forwards() : this.#backwards(query.before);
    return { ...(await page), ...this.#scanned };
  }

  get #isSpent(): boolean {
    return this.#cost >= maxSearchBytes || this.#context.clock.now() > this.#deadlineMs;
  }

  async #forwards() {
    const { from, count } = this.#context.query;
    const records: RecordView[] = [];
    let responseBytes = 0;
    let next: string | null = null;
    const isComplete = await this.#scan(from, 'latest', (cursor) => {
      // Report the page as truncated only after seeing a record that does not fit.
      if (next !== null && this.#isSpent) return false;
      if (records.length >= count || responseBytes > maxResponseBytes) return false;
      const view = this.#examine(cursor);
      if (view !== undefined) responseBytes += JSON.stringify(view).length;
      if (view !== undefined) records.push(view);
      next = String(cursor.offset + 1);
      return true;
    });
    return { records, next, isTruncated: !isComplete };
  }

  /** Returns the newest matches first. It always gets past at least one offset. */
  async #backwards(before: number | 'end') {
    const { count } = this.#context.query;
    const [start, logEnd] = await this.#logRange();
    const end = before === 'end' ? logEnd : Math.min(before, logEnd);
    const found: RecordView[] = [];
    let [next, size] = [end, firstWindow];
    let oldestMs: number | undefined;
    while (next > start && found.length < count && !(next < end && this.#isSpent)) {
      const [from, costBefore] = [Math.max(start, next - size), this.#cost];
      const window = await this.#readWindow(from, next);
      if (window.kind === 'too-large' && next < end) break;
      if (window.kind === 'too-large') {
        size = Math.ceil(Math.min(window.examined, next - from) / 2);
        [this.#cost, this.#deadlineMs] = [0, Infinity];
        continue;
      }
      const affordable = ((maxSearchBytes - this.#cost) / (this.#cost - costBefore || 1)) * size;
      size = Math.floor(Math.min(size * windowGrowth, 0.9 * affordable));
      found.push(...window.matches.reverse());
      [next, oldestMs] = [from, window.oldestMs ?? oldestMs];
      if (size < firstWindow) break;
    }
    const records = takeWithinLimits(found, count);
    const last = records.at(-1);
    // A window drops its older matches, so a full page ends at its last one.
    if (last !== undefined && (records.length === count || records.length < found.length))
      [next, oldestMs] = [Number(last.offset), last.timestamp];
    // The next request examines the rest of that window again.
    this.#scanned.scannedRecords = Math.min(this.#scanned.scannedRecords, Math.max(0, end - next));
    return { records, next: String(next), oldestMs, isTruncated: next > start };
  }

  /** If the budget ends first, it says how many records it got through, and does not count them. */
  async #readWindow(
    from: number,
    to: number,
  ): Promise<Window | { readonly kind: 'too-large'; readonly examined: number }> {
    const window: Window = { kind: 'read', matches: [], oldestMs: undefined };
    const before = { ...this.#scanned };
    const isComplete = await this.#scan(
      { offset: BigInt(from) },
      { offset: BigInt(to) },
      (cursor) => {
        if (window.oldestMs !== undefined && this.#isSpent) return false;
        window.oldestMs ??= cursor.timestamp;
        const view = this.#examine(cursor);
        if (view !== undefined && window.matches.push(view) > this.#context.query.count)
          window.matches.shift();
        return true;
      },
    );
    if (isComplete) return window;
    const examined = this.#scanned.scannedRecords - before.scannedRecords;
    Object.assign(this.#scanned, before);
    return { kind: 'too-large', examined };
  }

  async #logRange(): Promise<readonly [start: number, end: number]> {
    const { client, query, signal } = this.#context;
    const { context } = client;
    await awaitTopic(context, query.topic, { partition: query.partition, signal });
    const topic = context.metadata.view.topicsByName.get(query.topic);
    if (topic === undefined)
      throw new HighwaterError('UNKNOWN_TOPIC', `topic "${query.topic}" was deleted`);
    selectPartitions(topic, query.partition);
    const target = { context, topic, partition: partitionNumber(query.partition), signal };
    const [start, end] = await Promise.all([
      resolveStart(target, 'earliest'),
      resolveStart(target, 'latest'),
    ]);
    return [start.offset, end.offset];
  }

  /** Visits the records in time slices, until `visit` returns false. Returns whether it reached the end. */
  async #scan(
    from: ReadStart,
    to: ReadEnd,
    visit: (cursor: RecordCursor) => boolean,
  ): Promise<boolean> {
    const { client, query, open, clock, throttle, signal } = this.#context;
    const lane = schedulerOf(clock).background;
    for await (const batch of readBatches(client, { ...query, from }, signal, to)) {
      if (query.search !== undefined)
        this.#deadlineMs = Math.min(this.#deadlineMs, clock.now() + maxSearchMs);
      const cursor = await open(batch);
      while (cursor.next() && cursor.offset < (batch.place.to ?? Infinity)) {
        const costBefore = this.#cost;
        if (!visit(cursor)) return false;
        if (query.search !== undefined) await throttle.take(this.#cost - costBefore);
        if (lane.mustYield()) await lane.yield();
      }
    }
    return true;
  }

  /** Returns the record if it matches. */
  #examine(cursor: RecordCursor): RecordView | undefined {
    const { partition, search } = this.#context.query;
    const { kind, cost } = search?.judge(cursor) ?? { kind: 'match', cost: 0 };
    this.#cost += cost;
    this.#scanned.scannedRecords++;
    this.#scanned.scannedBytes += cursor.byteLength;
    if (kind === 'too-large') this.#scanned.skippedRecords++;
    return kind === 'match' ? toRecordView(partition, cursor) : undefined;
  }
}

function takeWithinLimits(records: readonly RecordView[], count: number): RecordView[] {
  let bytes = 0;
  return records.slice(0, count).filter((record) => {
    const fits = bytes <= maxResponseBytes;
    bytes += JSON.stringify(record).length;
    return fits;
  });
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

function toRecordView(partition: number, record: RecordCursor): RecordView {
  const headers = record.headers(maxDecodedHeaders);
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
