/**
 * Reads pages of records for the web console's topic browser. Every page is limited in records,
 * bytes and time. Long values are truncated and flagged.
 */

import type { FieldView, RecordsResponse, RecordView } from '../../../proto/console/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairQueue } from '../../../proto/runtime/concurrency.ts';
import type { ConsoleClient, PageStart } from './console-client.ts';

export interface RecordsQuery {
  readonly topic: string;
  readonly partition: number;
  readonly from: PageStart;
  readonly count: number;
  /** The replica to read from; the leader if absent. */
  readonly replica: number | undefined;
}

const maxRecords = 200;
const maxFieldBytes = 2_048;
const maxHeaders = 20;
const maxHeaderNameLength = 200;
const maxResponseBytes = 512 * 1024;
const timeoutMs = 5_000;

/** Parses URL query parameters, or throws INVALID_REQUEST. */
export function parseRecordsQuery(params: URLSearchParams): RecordsQuery {
  const topic = params.get('topic') ?? '';
  const replica = params.get('replica');
  const count = parseInteger(params.get('count') ?? '50', 'count');
  const position = params.get('from') ?? 'latest';
  const limited = Math.max(1, Math.min(count, maxRecords));
  const from: PageStart =
    position === 'earliest'
      ? 'earliest'
      : position === 'latest'
        ? { last: limited }
        : { offset: BigInt(parseInteger(position, 'from')) };
  return {
    topic,
    partition: parseInteger(params.get('partition') ?? '0', 'partition'),
    from,
    count: limited,
    replica: replica === null ? undefined : parseInteger(replica, 'replica'),
  };
}

/** Reads one page, stopping at the current high watermark. */
export type ReadRecords = (
  client: ConsoleClient,
  query: RecordsQuery,
  requestSignal: AbortSignal,
) => Promise<RecordsResponse>;

/**
 * Returns a reader that limits concurrent reads per partition (row F7). Each read fetches megabytes
 * over a shared connection, so a hundred at once would all time out.
 */
export function createRecordPageReader(clock: Clock): ReadRecords {
  const queue = new FairQueue<string>();
  return async (client, query, requestSignal) => {
    const { topic, partition, replica } = query;
    const timeout = new AbortController();
    const timer = clock.after(timeoutMs, () => timeout.abort());
    const signal = AbortSignal.any([timeout.signal, requestSignal]);
    const context = { signal, soon: (callback: () => void) => clock.soon(callback) };
    try {
      const queueKey = `${topic}/${partition} at ${replica}`;
      return await queue.run(queueKey, context, () => readPage(client, query, signal));
    } catch (caught) {
      if (!timeout.signal.aborted) throw caught;
      const text = `reading ${topic}/${partition} timed out after ${timeoutMs / 1000} s; the partition may have no leader, or its broker may be unreachable`;
      throw new HighwaterError('DEADLINE_EXCEEDED', text, { cause: caught });
    } finally {
      timer.cancel();
    }
  };
}

async function readPage(
  client: ConsoleClient,
  query: RecordsQuery,
  signal: AbortSignal,
): Promise<RecordsResponse> {
  const { topic, partition, from, count, replica } = query;
  const reader = client.reader({
    topic,
    partition,
    from,
    to: 'latest',
    level: 'any',
    prefetchBytesMax: 1024 * 1024,
    signal,
    ...(replica === undefined ? {} : { readFrom: replica }),
  });
  const records: RecordView[] = [];
  let bytes = 0;
  // Use cursors: decoding a whole record allocates an object per header, which can take gigabytes.
  for await (const batch of reader.batches()) {
    const cursor = batch.cursor();
    const { place } = batch;
    while (cursor.next() && cursor.offset < (place.to ?? Number.POSITIVE_INFINITY)) {
      if (cursor.offset < place.from) continue;
      // Report the page as truncated only after seeing a record that does not fit.
      if (records.length >= count || bytes > maxResponseBytes)
        return { records, isTruncated: true };
      const view = toRecordView(cursor);
      records.push(view);
      bytes += JSON.stringify(view).length;
    }
  }
  return { records, isTruncated: false };
}

function parseInteger(text: string, name: string): number {
  if (!/^\d{1,15}$/.test(text))
    throw new HighwaterError(
      'INVALID_REQUEST',
      `invalid ${name} "${text}": expected a non-negative integer`,
    );
  return Number(text);
}

function toRecordView(record: RecordCursor): RecordView {
  return {
    offset: String(record.offset),
    timestamp: record.timestamp,
    leaderEpoch: record.header.leaderEpoch,
    key: toFieldView(record.key()),
    value: toFieldView(record.value()),
    headers: record
      .headers(maxHeaders)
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
