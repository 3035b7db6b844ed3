/**
 * What readers need to know about a log's transactions: the last stable offset and the aborted
 * ranges. Older aborts are in the log store, and those since the last checkpoint in memory.
 *
 * The index belongs to the producer state but outlives it here. It is small, so it stays in memory
 * when the log is unloaded, and it remains right below the LSO while the tail is being truncated.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { ProducerState } from '../core/producer-state.ts';
import {
  AbortedRanges,
  type AbortedTransaction,
  firstMarkerFrom,
  noAborts,
  type OpenTransaction,
  TransactionIndex,
} from '../core/transaction-index.ts';
import type { LogChanges, LogStore } from '../log-store.ts';
import type { LoadableLog } from './log-files.ts';
import type { LogRead, ReadRange } from './log-reader.ts';

/** The log whose transactions are tracked. */
interface TransactionalLog extends LoadableLog {
  /** `load` leads to a call of `follow`, at once or after a replay. */
  readonly producers: { load(): unknown };
  readonly truncation: { readonly isPending: boolean };
  read(request: ReadRange): LogRead | Promise<LogRead>;
}

/** Stored batches, with the aborted transactions that overlap them. */
export interface CommittedRead extends LogRead {
  /** Absent if there are none. */
  readonly aborted?: AbortedRanges;
}

const noTransactions = new TransactionIndex();

export class LogTransactions {
  readonly #store: LogStore;
  readonly #log: TransactionalLog;
  #index: TransactionIndex | undefined;
  /** Counts the occasions on which aborts were forgotten, because their batches were removed. */
  #removals = 0;

  constructor(store: LogStore, log: TransactionalLog) {
    this.#store = store;
    this.#log = log;
  }

  /** Undefined while the transactions are unknown, because producer state is being rebuilt. */
  get lastStableOffset(): Offset | undefined {
    const { highWatermark, logStartOffset, hasTransactions } = this.#log.metadata;
    if (!hasTransactions) return highWatermark;
    const stable = this.#load()?.lastStableOffset(highWatermark);
    // A follower that is catching up may delete a transaction's start before it gets the marker.
    return stable === undefined ? undefined : offset(Math.max(logStartOffset, stable));
  }

  /** The open transactions by producer ID, oldest first. Undefined while they are unknown. */
  get open(): ReadonlyMap<number, OpenTransaction> | undefined {
    return this.#log.truncation.isPending ? undefined : this.#load()?.open;
  }

  /** The aborted transactions that overlap [from, to), which must end at or below the LSO. */
  abortedBetween(from: number, to: number): AbortedRanges {
    return this.#log.metadata.hasTransactions
      ? new AbortedRanges(this.#abortsFrom(from), from, to)
      : noAborts;
  }

  /** Reads like `PartitionLog.read`. `request.upTo` must not exceed the LSO. */
  read(request: ReadRange): CommittedRead | Promise<CommittedRead> {
    const found = this.#log.read(request);
    if (!this.#log.metadata.hasTransactions) return found;
    return found instanceof Promise
      ? this.#awaitRead(request, found)
      : this.#withAborts(request, found);
  }

  /** Adopts the index of the current producer state. Undefined makes the transactions unknown. */
  follow(producers: ProducerState | undefined): void {
    this.#index = producers && (producers.transactions ?? noTransactions);
    this.onHighWatermark();
  }

  onHighWatermark(): void {
    this.#index?.onHighWatermark(this.#log.metadata.highWatermark);
  }

  onSnapshotSaved(endOffset: number): void {
    this.#index?.onSaved(endOffset);
  }

  /** Adds the removal of the aborts below `end`, whose batches are deleted or emptied, to `changes`. */
  removeAbortsBelow(changes: LogChanges, end: number): LogChanges {
    this.#removals++;
    return this.#log.metadata.hasTransactions
      ? changes.removeAborts(this.#log.key, 0, end)
      : changes;
  }

  #load(): TransactionIndex | undefined {
    if (!this.#log.metadata.hasTransactions) return noTransactions;
    if (this.#index === undefined && !this.#log.operations.isClosed) {
      this.#log.files.markUsed();
      this.#log.producers.load();
    }
    return this.#index;
  }

  /** Reads again if the batches may have been removed meanwhile, together with their aborts. */
  async #awaitRead(request: ReadRange, reading: Promise<LogRead>): Promise<CommittedRead> {
    const removals = this.#removals;
    const read = await reading;
    if (removals === this.#removals) return this.#withAborts(request, read);
    read.release();
    return this.read(request);
  }

  #withAborts({ from }: ReadRange, read: LogRead): CommittedRead {
    const { buffers, bytes, endOffset } = read;
    const aborted = this.abortedBetween(from, endOffset);
    return aborted.isEmpty
      ? read
      : { buffers, bytes, endOffset, aborted, release: () => read.release() };
  }

  *#abortsFrom(from: number): Iterable<AbortedTransaction> {
    const unsaved = this.#load()?.unsavedAborts;
    if (unsaved === undefined)
      throw new HighwaterError(
        'OFFSET_NOT_AVAILABLE',
        "this replica is rebuilding the state of the partition's transactions",
      );
    // After a replay, the first unsaved aborts can be in the store too.
    const savedEnd = unsaved[0]?.markerOffset ?? Number.MAX_SAFE_INTEGER;
    yield* this.#store.aborts(this.#log.key, from, savedEnd);
    yield* unsaved.slice(firstMarkerFrom(unsaved, from));
  }
}
