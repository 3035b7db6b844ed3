/**
 * Reads, searches and tails a topic. The node serves small pages of one partition and keeps no
 * state, so the scan holds a cursor for each partition and merges the pages by time.
 */
import type { RecordsResponse, RecordView } from '../../messages.ts';
import { ApiError, describeError, fetchJson, withQuery } from '../api.ts';
import type { ReplicaProgress } from '../core/cluster-state.ts';
import { partitionProgress } from '../core/partition-health.ts';
import { store } from '../store.ts';

/** Empty fields have their default: all partitions, the leader, no search. */
export type ScanQuery = Readonly<
  Record<'topic' | 'partition' | 'from' | 'search' | 'in' | 'replica', string>
>;

const pageSize = 50;
const maxTailRecords = 200;
/** With many partitions, fewer records are read from each. */
const maxFetchedRecords = 2_000;
/** Leaves some of the browser's six connections for the feed and other requests. */
const concurrency = 3;
const tailMs = 1_000;
/** A scan pauses at either limit until the user continues it. */
const maxScanBytes = 256e6;
const maxScanMs = 30_000;
/** The feed's offsets lag a little, so they are used to skip empty partitions only above this. */
const maxProbedPartitions = 32;

export class RecordScan {
  records: readonly RecordView[] = [];
  state: 'reading' | 'tailing' | 'cancelled' | 'more' | 'end' = 'reading';
  scannedRecords = 0;
  scannedBytes = 0;
  /** By partition. The other partitions are still shown. */
  readonly errors = new Map<number, string>();
  readonly #query: ScanQuery;
  readonly #onChange: () => void;
  readonly #cursors = new Map<number, number>();
  readonly #finished = new Set<number>();
  #abort = new AbortController();

  constructor(query: ScanQuery, onChange: () => void) {
    this.#query = query;
    this.#onChange = onChange;
  }

  /** How far the scan has come, from 0 to 1. */
  get progress(): number {
    const logs = this.#logs();
    let done = 0;
    for (const [partition, log] of logs) {
      const { logStart = 0, watermark = 0 } = log ?? {};
      const read = (this.#cursors.get(partition) ?? logStart) - logStart;
      done += this.#finished.has(partition)
        ? 1
        : Math.min(1, read / Math.max(1, watermark - logStart));
    }
    return done / Math.max(1, logs.size);
  }

  cancel(): void {
    this.#abort.abort();
  }

  /** Replaces the records with the next page. */
  async nextPage(): Promise<void> {
    this.#abort = new AbortController();
    const { signal } = this.#abort;
    const { search, from } = this.#query;
    const logs = this.#logs();
    const queue = [...logs].filter(
      ([partition, log]) =>
        !this.#finished.has(partition) &&
        (logs.size <= maxProbedPartitions || log === undefined || log.watermark > log.logStart),
    );
    const count = Math.min(pageSize, Math.ceil(maxFetchedRecords / queue.length));
    const deadlineMs = Date.now() + maxScanMs;
    const maxBytes = this.scannedBytes + maxScanBytes;
    const isFull = (): boolean =>
      signal.aborted ||
      Date.now() > deadlineMs ||
      this.scannedBytes > maxBytes ||
      (search !== '' && this.records.length >= pageSize);
    const pages: RecordView[][] = [];
    const wanted = queue.map(([partition]) => partition);
    this.records = [];
    this.state = 'reading';
    this.#onChange();
    await drain(queue, isFull, async ([partition, log]) => {
      const start = String(this.#cursors.get(partition) ?? from);
      const isDeleted = log !== undefined && Number(start) < log.logStart;
      const page = await this.#read(partition, isDeleted ? 'earliest' : start, count);
      if (page === undefined) return;
      if (!page.isTruncated) this.#finished.add(partition);
      else if (search !== '') queue.push([partition, log]);
      if (search === '') pages.push([...page.records]);
      else this.records = [...this.records, ...page.records].sort(byTime);
    });
    if (search === '')
      this.records = from === 'latest' ? newest(pages.flat(), pageSize) : this.#takeOldest(pages);
    this.state = signal.aborted
      ? 'cancelled'
      : wanted.every((partition) => this.#finished.has(partition))
        ? 'end'
        : 'more';
    this.#onChange();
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
    const recent = cursor === undefined || this.#query.search === '' ? log.watermark - pageSize : 0;
    const from = Math.max(log.logStart, cursor ?? 0, recent);
    this.#cursors.set(partition, from);
    if (from >= log.watermark) return;
    const page = await this.#read(partition, String(from), maxTailRecords);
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

  async #read(
    partition: number,
    from: string,
    count: number,
  ): Promise<RecordsResponse | undefined> {
    const { signal } = this.#abort;
    try {
      const page = await fetchJson<RecordsResponse>(
        withQuery('/api/records', { ...this.#query, partition, from, count }),
        signal,
      );
      if (page.next !== null) this.#cursors.set(partition, Number(page.next));
      this.scannedRecords += page.scannedRecords;
      this.scannedBytes += page.scannedBytes;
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
