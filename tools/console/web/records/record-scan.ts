/**
 * Reads, searches and tails a topic. The node serves small pages of one partition and keeps no
 * state, so the scan holds a cursor for each partition and merges the pages by time.
 */
import type { RecordsResponse, RecordView } from '../../messages.ts';
import { ApiError, describeError, type Fields, fetchJson, withQuery } from '../api.ts';
import type { ReplicaProgress } from '../core/cluster-state.ts';
import { NewestMatches } from '../core/newest-matches.ts';
import { partitionProgress } from '../core/partition-health.ts';
import { store } from '../store.ts';

/** Empty fields have their default: all partitions, the leader, no search. */
export type ScanQuery = Readonly<
  Record<'topic' | 'partition' | 'from' | 'key' | 'where' | 'search' | 'replica', string>
>;

export function isSearch({ key, where, search }: ScanQuery): boolean {
  return key + where + search !== '';
}

const pageSize = 50;
const maxTailRecords = 200;
/** With many partitions, fewer records are read from each. */
const maxFetchedRecords = 2_000;
/** Leaves some of the browser's six connections for the feed and other requests. */
const concurrency = 3;
const tailMs = 1_000;
/** A scan then pauses until the user continues it. */
const maxScanMs = 30_000;
/** The feed's offsets lag a little, so they are used to skip empty partitions only above this. */
const maxProbedPartitions = 32;

/** The partitions that a page still has to read, and how many records to request at once. */
interface Round {
  readonly queue: [number, ReplicaProgress | undefined][];
  readonly count: number;
  readonly isOver: () => boolean;
}

export class RecordScan {
  records: readonly RecordView[] = [];
  state: 'reading' | 'tailing' | 'cancelled' | 'more' | 'end' = 'reading';
  scannedRecords = 0;
  scannedBytes = 0;
  skippedRecords = 0;
  /** By partition. The other partitions are still shown. */
  readonly errors = new Map<number, string>();
  readonly #query: ScanQuery;
  readonly #onChange: () => void;
  readonly #cursors = new Map<number, number>();
  readonly #finished = new Set<number>();
  /** Set for a search from the newest record. */
  readonly #newest: NewestMatches | undefined;
  #abort = new AbortController();

  constructor(query: ScanQuery, onChange: () => void) {
    this.#query = query;
    this.#onChange = onChange;
    if (isSearch(query) && query.from === 'latest') this.#newest = new NewestMatches();
  }

  /** How far the scan has come, from 0 to 1. */
  get progress(): number {
    const logs = this.#logs();
    let done = 0;
    for (const [partition, log] of logs) {
      const { logStart = 0, watermark = 0 } = log ?? {};
      const cursor = this.#cursors.get(partition);
      const read = this.#newest
        ? watermark - (cursor ?? watermark)
        : (cursor ?? logStart) - logStart;
      done += this.#finished.has(partition)
        ? 1
        : Math.min(1, Math.max(0, read) / Math.max(1, watermark - logStart));
    }
    return done / Math.max(1, logs.size);
  }

  cancel(): void {
    this.#abort.abort();
  }

  /** Replaces the records with the next page. A search from the newest record adds to them instead. */
  async nextPage(): Promise<void> {
    this.#abort = new AbortController();
    const { signal } = this.#abort;
    const logs = this.#logs();
    const queue = [...logs].filter(
      ([partition, log]) =>
        !this.#finished.has(partition) &&
        (logs.size <= maxProbedPartitions || log === undefined || log.watermark > log.logStart),
    );
    const wanted = queue.map(([partition]) => partition);
    const count = Math.min(pageSize, Math.ceil(maxFetchedRecords / queue.length));
    const deadlineMs = Date.now() + maxScanMs;
    const round = { queue, count, isOver: () => signal.aborted || Date.now() > deadlineMs };
    this.#newest?.extend(pageSize);
    this.records = this.#newest?.records ?? [];
    this.state = 'reading';
    this.#onChange();
    await (this.#newest ? this.#readBackwards(round, this.#newest) : this.#readForwards(round));
    const isAtEnd =
      wanted.every((partition) => this.#finished.has(partition)) && !this.#newest?.hasMore;
    this.state = signal.aborted ? 'cancelled' : isAtEnd ? 'end' : 'more';
    this.#onChange();
  }

  async #readForwards({ queue, count, isOver }: Round): Promise<void> {
    const { from } = this.#query;
    const isSearching = isSearch(this.#query);
    const isFull = () => isOver() || (isSearching && this.records.length >= pageSize);
    const pages: RecordView[][] = [];
    await drain(queue, isFull, async ([partition, log]) => {
      const start = String(this.#cursors.get(partition) ?? from);
      const isDeleted = log !== undefined && Number(start) < log.logStart;
      const page = await this.#read(partition, { from: isDeleted ? 'earliest' : start, count });
      if (page === undefined) return;
      if (!page.isTruncated) this.#finished.add(partition);
      else if (isSearching) queue.push([partition, log]);
      if (isSearching) this.records = [...this.records, ...page.records].sort(byTime);
      else pages.push([...page.records]);
    });
    if (!isSearching)
      this.records = from === 'latest' ? newest(pages.flat(), pageSize) : this.#takeOldest(pages);
  }

  async #readBackwards({ queue, count, isOver }: Round, matches: NewestMatches): Promise<void> {
    await drain(queue, isOver, async ([partition, log]) => {
      if (!matches.needs(partition)) return;
      const page = await this.#read(partition, {
        before: this.#cursors.get(partition) ?? 'end',
        count,
      });
      if (page === undefined) return;
      if (page.isTruncated) queue.push([partition, log]);
      else this.#finished.add(partition);
      matches.add(partition, page);
      this.records = matches.records;
      this.#onChange();
    });
  }

  /** Shows new records until cancelled. It skips ahead on a busy topic, unless it is searching. */
  async tail(): Promise<void> {
    const { signal } = this.#abort;
    this.state = 'tailing';
    while (!signal.aborted) {
      if (!document.hidden)
        await drain(
          [...this.#logs()],
          () => signal.aborted,
          ([partition, log]) => this.#tailPartition(partition, log),
        );
      await new Promise((resolve) => setTimeout(resolve, tailMs));
    }
  }

  async #tailPartition(partition: number, log: ReplicaProgress | undefined): Promise<void> {
    if (log === undefined) return;
    const cursor = this.#cursors.get(partition);
    const recent = cursor === undefined || !isSearch(this.#query) ? log.watermark - pageSize : 0;
    const from = Math.max(log.logStart, cursor ?? 0, recent);
    this.#cursors.set(partition, from);
    if (from >= log.watermark) return;
    const page = await this.#read(partition, { from, count: maxTailRecords });
    this.records = newest([...this.records, ...(page?.records ?? [])], maxTailRecords);
  }

  /** Takes a prefix of each page, and rewinds the cursors to the rest so that none is skipped. */
  #takeOldest(pages: readonly RecordView[][]): RecordView[] {
    const taken: RecordView[] = [];
    const headMs = (page: readonly RecordView[]): number => page[0]?.timestamp ?? Infinity;
    while (taken.length < pageSize) {
      const record = pages.reduce((a, b) => (headMs(b) < headMs(a) ? b : a), []).shift();
      if (record === undefined) break;
      taken.push(record);
    }
    for (const [head] of pages) {
      if (head === undefined) continue;
      this.#cursors.set(head.partition, Number(head.offset));
      this.#finished.delete(head.partition);
    }
    return taken;
  }

  async #read(partition: number, range: Fields): Promise<RecordsResponse | undefined> {
    const { signal } = this.#abort;
    try {
      const page = await fetchJson<RecordsResponse>(
        withQuery('/api/records', { ...this.#query, partition, ...range }),
        signal,
      );
      if (page.next !== null) this.#cursors.set(partition, Number(page.next));
      this.scannedRecords += page.scannedRecords;
      this.scannedBytes += page.scannedBytes;
      this.skippedRecords += page.skippedRecords;
      this.errors.delete(partition);
      return page;
    } catch (error) {
      // An offset that is applied to all partitions may be past the end of some.
      if (
        error instanceof ApiError &&
        error.code === 'OFFSET_OUT_OF_RANGE' &&
        this.#query.partition === ''
      )
        this.#finished.add(partition);
      else if (!signal.aborted) this.errors.set(partition, describeError(error));
      return undefined;
    }
  }

  #logs(): Map<number, ReplicaProgress | undefined> {
    const { topic, partition } = this.#query;
    const views = store.cluster.ordered.filter((view) => view.topic.name === topic);
    const logs = new Map(views.map((view) => [view.row.partition, partitionProgress(view)]));
    return partition === '' ? logs : new Map([[Number(partition), logs.get(Number(partition))]]);
  }
}

/** Works through a queue, which the tasks may extend. */
async function drain<Item>(
  queue: Item[],
  shouldStop: () => boolean,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  const worker = async (): Promise<void> => {
    for (let item = queue.shift(); item !== undefined && !shouldStop(); item = queue.shift())
      await task(item);
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}

function byTime(a: RecordView, b: RecordView): number {
  return (
    a.timestamp - b.timestamp || a.partition - b.partition || Number(a.offset) - Number(b.offset)
  );
}

function newest(records: readonly RecordView[], count: number): RecordView[] {
  return records.toSorted((a, b) => byTime(b, a)).slice(0, count);
}
