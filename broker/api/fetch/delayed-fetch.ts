/**
 * A long-polling fetch: it fills one response until it has `minBytes` or its wait time ends.
 *
 * Partitions are read in passes, in request order. A pass waits for its disk reads. Otherwise a
 * busy partition in memory would fill every response and starve one that is on disk. It does not
 * wait for remote storage, whose downloads are cached for the next fetch.
 */

import type { Offset } from '../../../proto/model/offset.ts';
import { copyTogether, retainedBytes } from '../../../proto/model/primitives/buffer-retention.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { BudgetAccount, MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import type { LogRead } from '../../storage/log/log-reader.ts';
import { itemMicros, nextTurn, type RequestContext } from '../request.ts';
import { type PartitionData, PartitionReader, partitionOverheadBytes } from './partition-reader.ts';
import { maxDiskReads, ReadScheduler } from './read-scheduler.ts';
import type { SetFetch } from './read-set.ts';
import { mergeAborts } from './transaction-filter.ts';

export interface FetchLimits {
  readonly maxWaitMs: number;
  readonly minBytes: number;
  /**
   * A soft limit on the batches of all partitions, which one batch may exceed. Must be positive.
   */
  readonly maxBytes: number;
  /** The largest message that the client accepts. Only a response with one batch may exceed it. */
  readonly maxResponseBytes: number;
  /** Receives the disk reads behind the results, for a caller that can release them after sending. */
  readonly onBorrowed?: (read: LogRead) => void;
}

/** For each requested partition, its reader or the failure that prevents reading it. */
type FetchEntry = PartitionReader | PartitionData;

/** The rest of a read set. A partition joins the fetch if it becomes due during the wait. */
interface IdlePartitions extends Pick<SetFetch, 'hasDue' | 'onDue'> {
  openDue(): Promise<FetchEntry[]>;
}

export const maxFetchWaitMs = 60_000;
/**
 * A fetch with nothing else to return waits this long for remote storage, even if it asked for less.
 * A slower download goes on, and serves the client's next fetch.
 */
const downloadWaitMs = 500;
/** The default limit per partition of Kafka's clients, so that one read can fill it. */
export const maxReadBytes = 1024 * 1024;

export class DelayedFetch {
  readonly #entries: FetchEntry[] = [];
  readonly #readers: PartitionReader[] = [];
  readonly #idle: IdlePartitions | undefined;
  readonly #context: RequestContext;
  readonly #account: BudgetAccount;
  readonly #scheduler: ReadScheduler;
  readonly #onBorrowed: FetchLimits['onBorrowed'];
  readonly #waitMs: number;
  readonly #minBytes: number;
  readonly #softBytes: number;
  readonly #hardBytes: number;
  readonly #results = new Map<PartitionReader, PartitionData & { batches: Buffer[] }>();
  /** Readers that ran out of data, with their visible end at that moment, or none during a download. */
  readonly #drained = new Map<PartitionReader, { isBehind: boolean; end: Offset | undefined }>();
  readonly #diskReads: { readonly reader: PartitionReader; readonly done: Promise<unknown> }[] = [];
  readonly #proofs: Promise<void>[] = [];
  #bytes = 0;
  /** Response space reserved for `#diskReads`. */
  #reservedBytes = 0;
  #hasFailure = false;
  /** Set when a batch did not fit. Nothing more is read, so that no further read is wasted. */
  #hasOverflowed = false;
  #hasDownloads = false;
  #isListening = false;
  #wake: (() => void) | undefined;

  constructor(
    entries: readonly FetchEntry[],
    request: FetchLimits,
    context: RequestContext,
    budget: MemoryBudget,
    idle?: IdlePartitions,
  ) {
    this.#idle = idle;
    idle?.onDue(() => this.#wake?.());
    this.#context = context;
    this.#account = budget.open(context.connection);
    this.#scheduler = new ReadScheduler(budget, this.#account, () => this.#wake?.());
    this.#add(entries);
    this.#onBorrowed = request.onBorrowed;
    this.#waitMs = Math.min(request.maxWaitMs, maxFetchWaitMs);
    this.#hardBytes = request.maxResponseBytes - entries.length * partitionOverheadBytes;
    this.#softBytes = Math.min(request.maxBytes, Math.max(1, this.#hardBytes));
    this.#minBytes = Math.min(Math.max(1, request.minBytes), this.#softBytes);
  }

  /** Resolves to one result per requested partition, in request order. */
  async run(clock: Clock): Promise<PartitionData[]> {
    const startMs = clock.now();
    try {
      await this.#readAvailable();
      while (!this.#canComplete && clock.now() < startMs + this.#maxWaitMs) {
        await this.#waitForChange(clock, startMs + this.#maxWaitMs);
        // One write wakes every fetch on its partition, so each waits for its lane's turn.
        await this.#context.lane.yield();
        if (this.#idle?.hasDue() === true) this.#add(await this.#idle.openDue());
        await this.#readAvailable();
      }
      return this.#entries.map((entry) =>
        entry instanceof PartitionReader ? this.#finalResult(entry) : entry,
      );
    } finally {
      if (this.#isListening) this.#context.signal.removeEventListener('abort', this.#close);
      this.#close();
      this.#account.close();
    }
  }

  readonly #close = (): void => {
    this.#scheduler.close();
    this.#wake?.();
  };

  /** Adds the abort listener just before the first wait, so that a fetch that never waits does not pay for it. */
  #beforeWait(): void {
    this.#context.signal.throwIfAborted();
    if (!this.#isListening) listenForAbort(this.#context.signal, this.#close);
    this.#isListening = true;
  }

  #add(entries: readonly FetchEntry[]): void {
    for (const entry of entries) {
      this.#entries.push(entry);
      if (entry instanceof PartitionReader) {
        this.#readers.push(entry);
        this.#scheduler.add(entry);
      } else this.#hasFailure = true;
    }
  }

  get #maxWaitMs(): number {
    return Math.max(this.#waitMs, this.#hasDownloads && this.#bytes === 0 ? downloadWaitMs : 0);
  }

  get #canComplete(): boolean {
    return (
      this.#bytes >= this.#minBytes ||
      this.#hasOverflowed ||
      this.#hasFailure ||
      !this.#scheduler.hasMemory ||
      (this.#idle === undefined &&
        this.#readers.every((reader) => this.#remainingBytes(reader) <= 0))
    );
  }

  /** Like `waitUntil`, but adds no abort listener for each wait. */
  async #waitForChange(clock: Clock, deadlineMs: number): Promise<void> {
    const { signal } = this.#context;
    this.#beforeWait();
    let isDue = false;
    const timer = clock.after(Math.max(0, deadlineMs - clock.now()), () => {
      isDue = true;
      this.#wake?.();
    });
    const isOver = (): boolean => isDue || this.#hasPartitionChanged() || signal.aborted;
    while (!isOver()) await new Promise<void>((resolve) => (this.#wake = resolve));
    timer.cancel();
    signal.throwIfAborted();
  }

  #hasPartitionChanged(): boolean {
    for (const reader of this.#drained.keys()) if (this.#scheduler.isReady(reader)) return true;
    return this.#idle?.hasDue() === true;
  }

  /** Runs passes until the fetch can complete or every partition is drained. */
  async #readAvailable(): Promise<void> {
    this.#drained.clear();
    for (let readers = this.#readers; readers.length > 0;) {
      await this.#pass(readers);
      // A reader that awaits a leadership proof has not had its chance to read yet.
      if (this.#proofs.length > 0) {
        this.#beforeWait();
        await Promise.all(this.#proofs.splice(0));
      } else if (this.#canComplete) return;
      readers = readers.filter(
        (reader) => this.#remainingBytes(reader) > 0 && !this.#drained.has(reader),
      );
    }
  }

  async #pass(readers: readonly PartitionReader[]): Promise<void> {
    for (const reader of readers) {
      if (reader !== readers[0] && this.#context.lane.mustYield(itemMicros))
        await nextTurn(this.#context);
      if (this.#mustReadAlone(reader)) await this.#finishDiskReads();
      this.#context.signal.throwIfAborted();
      for (let hasMore = true; hasMore && this.#scheduler.hasMemory;) hasMore = this.#step(reader);
      if (this.#diskReads.length >= maxDiskReads) await this.#finishDiskReads();
    }
    if (this.#diskReads.length > 0) await this.#finishDiskReads();
  }

  /**
   * A read returns at least one batch, however large. If that batch might not fit, no other read
   * may overlap with it: one of them would be wasted, and a busy partition would win every time.
   */
  #mustReadAlone(next: PartitionReader): boolean {
    const freeBytes = this.#hardBytes - this.#bytes - this.#reservedBytes;
    const mayNotFit = ({ topic }: PartitionReader) => topic.settings.maxMessageBytes > freeBytes;
    return this.#diskReads.some(({ reader }) => mayNotFit(reader) || mayNotFit(next));
  }

  /** Takes just one result per reader, which leaves space for the readers later in the pass. */
  async #finishDiskReads(): Promise<void> {
    while (this.#diskReads.length > 0) {
      const reads = this.#diskReads.splice(0);
      this.#beforeWait();
      await Promise.all(reads.map(({ done }) => done));
      this.#context.signal.throwIfAborted();
      this.#reservedBytes = 0;
      for (const { reader } of reads) {
        this.#scheduler.dequeue(reader);
        this.#step(reader);
      }
    }
  }

  /** Steps one reader. Returns whether it should be stepped again in this pass. */
  #step(reader: PartitionReader): boolean {
    const partitionBytes = this.#remainingBytes(reader);
    const freeBytes = this.#softBytes - this.#bytes - this.#reservedBytes;
    if (this.#hasOverflowed || partitionBytes <= 0 || freeBytes <= 0) return false;
    const hasReservations = this.#reservedBytes > 0;
    const hardBytes = this.#bytes === 0 ? Number.POSITIVE_INFINITY : this.#hardBytes - this.#bytes;
    const step = this.#scheduler.step(reader, {
      softBytes: Math.min(freeBytes, partitionBytes, maxReadBytes),
      hardBytes: hasReservations ? freeBytes : hardBytes,
    });
    switch (step.kind) {
      case 'batches':
        this.#addResult(reader, step.data, this.#retain(step.read, step.isFromDisk));
        return !isLastReadOfPass(step.data, partitionBytes);
      case 'failed':
        this.#hasFailure = true;
        this.#addResult(reader, step.data, []);
        break;
      case 'too-large':
        if (hasReservations) {
          // Retry after the disk reads, so that this batch does not take their space.
          this.#reservedBytes += step.bytes;
          this.#diskReads.push({ reader, done: Promise.resolve() });
        } else this.#hasOverflowed = true;
        break;
      case 'wait':
        this.#drained.set(reader, {
          isBehind: step.isBehind,
          end: reader.visibleEnd,
        });
        break;
      case 'downloading':
        this.#hasDownloads = true;
        this.#drained.set(reader, { isBehind: false, end: undefined });
        break;
      case 'proving':
        this.#proofs.push(step.done);
        break;
      case 'reading':
        this.#reservedBytes += step.requestedBytes;
        this.#diskReads.push({ reader, done: step.done });
    }
    return false;
  }

  /**
   * Charges a read to the budget. A small one is copied: each of thousands would otherwise retain a
   * whole read buffer or, from the tail cache, the request that produced it.
   */
  #retain(read: LogRead, isFromDisk: boolean): readonly Buffer[] {
    const memory = retainedBytes(read.buffers);
    if (memory <= 2 * read.bytes) {
      if (isFromDisk) {
        this.#account.charge(memory);
        this.#onBorrowed?.(read);
      }
      return read.buffers;
    }
    const copies = copyTogether(read.buffers);
    read.release();
    this.#account.charge(read.bytes);
    return copies;
  }

  #addResult(reader: PartitionReader, data: PartitionData, buffers: readonly Buffer[]): void {
    const previous = this.#results.get(reader);
    const batches = previous?.batches ?? [];
    batches.push(...buffers);
    this.#bytes += data.batchBytes;
    const batchBytes = data.batchBytes + (previous?.batchBytes ?? 0);
    const aborted = mergeAborts(previous?.aborted, data.aborted);
    this.#results.set(reader, { ...data, batches, batchBytes, aborted });
  }

  /** What is left of the partition's own limit. */
  #remainingBytes(reader: PartitionReader): number {
    return reader.isDone ? 0 : reader.maxBytes - (this.#results.get(reader)?.batchBytes ?? 0);
  }

  /** The high watermark may have advanced since the last read, so `caughtUp` is checked again. */
  #finalResult(reader: PartitionReader): PartitionData {
    const { highWatermark } = reader.replica;
    const { lastStableOffset } = reader.replica.reader;
    const result = this.#results.get(reader);
    if (result !== undefined) {
      if (highWatermark <= result.highWatermark) return result;
      return {
        ...result,
        highWatermark,
        lastStableOffset,
        caughtUp: result.caughtUp && reader.isDone,
      };
    }
    const drained = this.#drained.get(reader);
    if (drained?.isBehind === true) return reader.failedResult('NOT_CAUGHT_UP');
    // A reader that was skipped because the response was full is not known to be at the end.
    const isAtEnd = drained?.end !== undefined && reader.visibleEnd <= drained.end;
    return reader.emptyResult(isAtEnd || reader.isDone);
  }
}

/**
 * Whether another read would probably exceed the partition's limit: this one was offered all that
 * remained and left batches behind, or returned a batch too large to fit twice. If `minBytes` needs
 * the extra batch, a later pass reads it, after the other partitions have had their share.
 */
function isLastReadOfPass(
  { caughtUp, batchBytes }: PartitionData,
  partitionBytes: number,
): boolean {
  return (
    !caughtUp &&
    (partitionBytes <= maxReadBytes ||
      (batchBytes > maxReadBytes && 2 * batchBytes > partitionBytes))
  );
}
