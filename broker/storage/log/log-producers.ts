/**
 * Holds the producer state of one log while the log is loaded. The state comes from a snapshot if one
 * ends exactly where the log does. Otherwise it is replayed from the segments, and is unavailable meanwhile.
 */

import type { Offset } from '../../../proto/model/offset.ts';
import {
  fresh,
  type ProducerBatch,
  type ProducerSnapshot,
  type ProducerState,
  type SequenceVerdict,
} from '../core/producer-state.ts';
import type { TransactionIndex } from '../core/transaction-index.ts';
import type { LogContext } from '../log-context.ts';
import { LogChanges } from '../log-store.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import type { LoadableLog } from './log-files.ts';
import type { LogTransactions } from './log-transactions.ts';
import { replayProducers } from './producer-replay.ts';

interface Log extends LoadableLog {
  readonly transactions: LogTransactions;
  readonly checkpoints: { flush(): Promise<void> };
  readonly listener: { onProducersReplayed?(): void } | undefined;
  readonly truncation: {
    readonly isPending: boolean;
    readonly isRunning: boolean;
    onWriteFailed(error: unknown, end: Offset): void;
  };
}

export class LogProducers {
  readonly #context: LogContext;
  readonly #log: Log;
  /** Undefined while the log is unloaded, or while the state has to be replayed. */
  #state: ProducerState | undefined;
  /** The index of the state's transactions when they were last passed to `LogTransactions`. */
  #index: TransactionIndex | undefined;
  #isReplaying = false;

  constructor(context: LogContext, log: Log) {
    this.#context = context;
    this.#log = log;
  }

  /** Checks a batch for duplicates and gaps. Returns undefined while the state is unavailable. */
  check(batch: ProducerBatch): SequenceVerdict | undefined {
    if (batch.producerId < 0) return fresh;
    const state = this.#readable();
    if (state?.saved.isReleased !== true) return state?.check(batch);
    // The check may read the producers back into memory.
    const verdict = state.check(batch);
    this.#context.producers.update(state);
    return verdict;
  }

  /** Undefined while the state is unavailable. */
  get current(): Pick<ProducerState, 'epochOf' | 'describe' | 'snapshotBelow'> | undefined {
    this.#log.files.markUsed();
    return this.#readable();
  }

  /** Whether a checkpoint would take a large snapshot. */
  get areMany(): boolean {
    return this.#state !== undefined && this.#context.producers.isLarge(this.#state);
  }

  /** Whether the node's limits on producer state should hold up an append. */
  mustWait(hasUnstoredBytes: boolean): boolean {
    const state = this.#state;
    if (state === undefined) return false;
    const { producers: memory } = this.#context;
    const canSave = this.#log.metadata.isActive || hasUnstoredBytes;
    return memory.mustWaitToRead(state) || (canSave && memory.mustWaitToSave(state));
  }

  /**
   * Gives an empty log that knows no producers the state of the batches before its start. Does nothing
   * for any other log, or if the snapshot ends at another offset.
   */
  seed(snapshot: ProducerSnapshot): void {
    const { key, metadata, logEndOffset, operations, truncation } = this.#log;
    const { endOffset } = snapshot;
    const isEmpty = metadata.logStartOffset === endOffset && logEndOffset === endOffset;
    if (!isEmpty || truncation.isPending || operations.isClosed || !this.load()?.isEmpty) return;
    this.adopt(this.#context.producers.restore(metadata.config, snapshot));
    metadata.markChanged();
    // `save` itself reports a failure as fatal.
    metadata.save(new LogChanges().producers(key, snapshot, endOffset)).catch(() => undefined);
  }

  /** Returns undefined during a truncation, or while the state is replayed from the segments. */
  load(): ProducerState | undefined {
    if (this.#log.truncation.isRunning) return undefined;
    if (this.#state !== undefined || this.#isReplaying) return this.#state;
    const { key, metadata, files, integrity, logEndOffset } = this.#log;
    // A replay would fail at the damage, and stop a replica that an election may be waiting for.
    if (integrity.awaitsBatches) return undefined;
    const { store, producers: memory } = this.#context;
    const mayRead = memory.mayRead || files.bytes === 0;
    const snapshot = mayRead ? store.producersAt(key, logEndOffset) : undefined;
    if (snapshot?.endOffset === logEndOffset || files.bytes === 0) {
      const state = memory.restore(metadata.config, snapshot);
      memory.onSaved(state, key, snapshot?.endOffset);
      this.adopt(state);
    } else {
      this.#startReplay();
    }
    return this.#state;
  }

  /** Call after applying new batches to the loaded state. */
  onApplied(state: ProducerState): void {
    // The first transactional batch creates the index.
    if (state.transactions !== this.#index) this.adopt(state);
    this.#context.producers.update(state);
  }

  /** Switches to another state. Undefined also makes the transactions unknown. */
  adopt(state: ProducerState | undefined): void {
    const { metadata, operations, checkpoints, transactions } = this.#log;
    this.release();
    this.#state = state;
    this.#index = state?.transactions;
    // The snapshots of a closed log may be about to be deleted.
    if (state !== undefined && !operations.isClosed)
      this.#context.producers.add(state, () => checkpoints.flush());
    metadata.hasTransactions ||= this.#index !== undefined;
    transactions.follow(state);
  }

  /** Frees the state's memory. The transactions stay known. */
  release(): void {
    if (this.#state !== undefined) this.#context.producers.delete(this.#state);
    this.#state = undefined;
  }

  /** Durably deletes all snapshots together with `changes`, so that the next use replays the whole log. */
  async forget(changes: LogChanges): Promise<void> {
    this.adopt(undefined);
    // Until they are deleted, no state may be loaded from the snapshots.
    this.#isReplaying = true;
    await this.#log.metadata.save(changes.truncateProducers(this.#log.key, 0));
    this.#isReplaying = false;
  }

  /** Builds the state of the batches below `end`, without adopting it. */
  replay(segments: SegmentSet, end: number): Promise<ProducerState> {
    const { key, metadata } = this.#log;
    const { config, hasTransactions } = metadata;
    return replayProducers(this.#context, { key, segments, config, end, hasTransactions });
  }

  /** Before a truncation, the state still lists doomed batches, whose retries would pass as duplicates. */
  #readable(): ProducerState | undefined {
    const state = this.#log.truncation.isPending ? undefined : this.load();
    return state && this.#context.producers.mustWaitToRead(state) ? undefined : state;
  }

  #startReplay(): void {
    const log = this.#log;
    this.#isReplaying = true;
    log.operations
      .run(async () => {
        // A truncation queued earlier may have rebuilt the state, and appends may have followed it.
        if (this.#state !== undefined) return;
        this.adopt(await this.replay(await log.files.load(), log.logEndOffset));
        log.listener?.onProducersReplayed?.();
      })
      .catch((error: unknown) => {
        if (!log.operations.isAbandoned) log.truncation.onWriteFailed(error, log.logEndOffset);
      })
      .finally(() => {
        this.#isReplaying = false;
      });
  }
}
