/**
 * A page of records for the topic browser. Bounded in records, bytes and time, whatever was asked for;
 * long values are cut and say so.
 */
import type { Client } from '../../../client/client.ts';
import { moveToAsked } from '../../../client/reader/read-record.ts';
import type { ReadStart } from '../../../client/reader/start-offsets.ts';
import type { FieldView, RecordsResponse, RecordView } from '../../../proto/console/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairQueue } from '../../../proto/runtime/concurrency.ts';

export interface RecordsQuestion {
  readonly topic: string;
  readonly partition: number;
  readonly from: ReadStart;
  readonly count: number;
  /** The replica to read from; the leader if absent. */
  readonly replica: number | undefined;
}

const countMax = 200;
const fieldBytesMax = 2_048;
const headersMax = 20;
const headerNameMax = 200;
const answerBytesMax = 512 * 1024;
const answerMs = 5_000;

/** What the query of a URL asks for; throws INVALID_REQUEST. */
export function recordsQuestion(query: URLSearchParams): RecordsQuestion {
  const topic = query.get('topic') ?? '';
  const replica = query.get('replica');
  const count = numberOf(query.get('count') ?? '50', 'count');
  const at = query.get('from') ?? 'latest';
  const limited = Math.max(1, Math.min(count, countMax));
  const from: ReadStart =
    at === 'earliest'
      ? 'earliest'
      : at === 'latest'
        ? { last: limited }
        : { offset: BigInt(numberOf(at, 'from')) };
  return {
    topic,
    partition: numberOf(query.get('partition') ?? '0', 'partition'),
    from,
    count: limited,
    replica: replica === null ? undefined : numberOf(replica, 'replica'),
  };
}

/** Reads up to the watermark of now, unless whoever asked has left. */
export type ReadRecords = (
  client: Client,
  question: RecordsQuestion,
  left: AbortSignal,
) => Promise<RecordsResponse>;

/**
 * Of one partition few pages are read at a time (row F7). Each reader fetches megabytes, on a connection that they
 * share: a hundred at once would all be too late.
 */
export function recordPages(clock: Clock): ReadRecords {
  const pages = new FairQueue<string>();
  return async (client, question, left) => {
    const { topic, partition, replica } = question;
    const late = new AbortController();
    const timer = clock.after(answerMs, () => late.abort());
    const signal = AbortSignal.any([late.signal, left]);
    const asker = { signal, soon: (callback: () => void) => clock.soon(callback) };
    try {
      const source = `${topic}/${partition} at ${replica}`;
      return await pages.run(source, asker, () => readPage(client, question, signal));
    } catch (caught) {
      if (!late.signal.aborted) throw caught;
      const text = `${topic}/${partition} was not read within ${answerMs / 1000} s: it may have no leader, or the node that has it does not answer`;
      throw new HighwaterError('DEADLINE_EXCEEDED', text, { cause: caught });
    } finally {
      timer.cancel();
    }
  };
}

async function readPage(
  client: Client,
  question: RecordsQuestion,
  signal: AbortSignal,
): Promise<RecordsResponse> {
  const { topic, partition, from, count, replica } = question;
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
  // By cursors: a whole record has an object for each header, and those of one can take gigabytes.
  for await (const batch of reader.batches()) {
    const cursor = batch.cursor();
    while (moveToAsked(batch.place, cursor)) {
      // Only the next one shows that there are more.
      if (records.length >= count || bytes > answerBytesMax) return { records, isCut: true };
      const view = viewOf(cursor);
      records.push(view);
      bytes += JSON.stringify(view).length;
    }
  }
  return { records, isCut: false };
}

function numberOf(text: string, name: string): number {
  if (!/^\d{1,15}$/.test(text))
    throw new HighwaterError('INVALID_REQUEST', `${name}: expected a whole number, not ${text}`);
  return Number(text);
}

function viewOf(record: RecordCursor): RecordView {
  return {
    offset: String(record.offset),
    timestamp: record.timestamp,
    leaderEpoch: record.header.leaderEpoch,
    key: fieldView(record.key()),
    value: fieldView(record.value()),
    headers: record
      .headers(headersMax)
      .map(({ key, value }) => [headerName(key), fieldView(value)] as const),
    headerCount: record.headerCount(),
  };
}

function headerName(name: string): string {
  return name.length > headerNameMax ? `${name.slice(0, headerNameMax)}…` : name;
}

const decoder = new TextDecoder('utf-8', { fatal: true });

function fieldView(bytes: Buffer | null): FieldView | null {
  if (bytes === null) return null;
  const text = textOf(bytes.subarray(0, fieldBytesMax), bytes.length > fieldBytesMax);
  // In hex a byte takes two characters.
  const shownBytes = text === undefined ? fieldBytesMax / 2 : fieldBytesMax;
  return {
    form: text === undefined ? 'hex' : 'text',
    shown: text ?? bytes.subarray(0, shownBytes).toString('hex'),
    bytes: bytes.length,
    isCut: bytes.length > shownBytes,
  };
}

/** Undefined where the bytes are no text. A cut may have split the last character. */
function textOf(bytes: Buffer, isCut: boolean): string | undefined {
  if (bytes.some((byte) => byte < 9 || (byte > 13 && byte < 32))) return undefined;
  for (let less = 0; less <= (isCut ? 3 : 0); less++) {
    try {
      return decoder.decode(bytes.subarray(0, bytes.length - less));
    } catch {
      // Not text up to here; perhaps only its last character is not whole.
    }
  }
  return undefined;
}
