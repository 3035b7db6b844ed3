/**
 * Checkpoints, unloads and closes one log. A checkpoint flushes the segments, and then saves the new
 * checkpoint end and a producer snapshot atomically. The `Checkpointer` decides when.
 */

import type { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { LogChanges } from '../log-store.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import { ignoreDamagedLog, type LoadableLog } from './log-files.ts';
import { LogPart } from './log-part.ts';
import type { LogProducers } from './log-producers.ts';
import type { LogTransactions } from './log-transactions.ts';

/**
 * - `minUnflushedBytes`: flush only if this many bytes lie above the checkpoint end. Does not wait
 *   for writes blocked by a full disk, because a deletion queued behind it may free the space.
 * - `'unload'`: flush everything, then unload the log unless more has been appended.
 */
export type CheckpointMode = { readonly minUnflushedBytes: number } | 'unload';

/** A log with the state that is derived from its batches. */
export interface StatefulLog extends LoadableLog {
  readonly producers: LogProducers;
  readonly transactions: LogTransactions;
}

export class LogCheckpoints extends LogPart<StatefulLog> {
  /** Whether the log is unchanged and fully stored, and so a candidate for unloading. */
  get isQuiet(): boolean {
    const { files, metadata, logEndOffset } = this.log;
    // Unloading would discard the index being built, and every read would rescan the segment.
    if (files.loaded?.isIndexing === true) return false;
    return !metadata.hasChanged && this.writer.storedEnd === logEndOffset;
  }

  /** Flushes all accepted batches to the segments, except those blocked by a full disk. */
  flush(): Promise<void> {
    return this.take({ minUnflushedBytes: 0 });
  }

  take(mode: CheckpointMode, flushLimit?: Semaphore): Promise<void> {
    return this.log.operations.run(() => this.takeInOperation(mode, flushLimit));
  }

  /** Flushes a quiet log without committing, so that its checkpoint can share a commit later. */
  flushIfQuiet(): Promise<void> {
    const { operations, metadata } = this.log;
    return operations.run(async () => {
      if (!metadata.isActive || !this.isQuiet || this.context.fatalError() !== undefined) return;
      await this.writer.waitForWritten(this.log.logEndOffset, 'give-up');
      await this.writer.flushInPlace();
    });
  }

  /** Starts writing the batches that so far are only in the journal, to free their memory. */
  forceWrite(): void {
    if (this.writer.unstoredBytes > 0) this.writer.forceWrite();
  }

  /** Takes a final checkpoint and unloads the log. */
  async close(): Promise<void> {
    if (this.log.operations.isClosed) return;
    this.log.operations.stop('closed');
    await this.take('unload');
    this.writer.tail.clear();
  }

  /** Closes the log without flushing, because it is being deleted or quarantined. */
  abandon(): Promise<void> {
    this.log.operations.stop('abandoned');
    return this.log.operations.run(() =>
      this.#whenUnused(() => {
        this.writer.reset(this.log.logEndOffset);
        this.#unload();
        this.writer.tail.clear();
      }),
    );
  }

  /** Like `take`, for a caller that is itself an operation. */
  async takeInOperation(mode: CheckpointMode, flushLimit?: Semaphore): Promise<void> {
    const { operations, metadata, files } = this.log;
    if (this.context.fatalError() !== undefined || operations.isAbandoned) return;
    const { hasChanged } = metadata;
    metadata.hasChanged = false;
    if (this.#isIdle) {
      if (hasChanged) await metadata.save();
      if (mode === 'unload') await this.#whenUnused(() => this.#isIdle && this.#unload());
      return;
    }
    const segments = await files
      .load()
      .catch((error: unknown) => (operations.isAbandoned ? undefined : ignoreDamagedLog(error)));
    // The log was deleted meanwhile, or is damaged and awaits truncation or recovery.
    if (segments === undefined) return;
    if (mode === 'unload' || segments.bytesAbove(metadata.checkpointEnd) >= mode.minUnflushedBytes)
      await this.#flushAndSave(segments, mode === 'unload', flushLimit);
    else if (hasChanged) await metadata.save();
  }

  get #isIdle(): boolean {
    return !this.log.metadata.isActive && this.writer.unstoredBytes === 0;
  }

  async #flushAndSave(segments: SegmentSet, unloads: boolean, limit?: Semaphore): Promise<void> {
    const { store, producers: memory } = this.context;
    const { key, metadata, files, producers, transactions } = this.log;
    if (producers.areMany) await memory.turn();
    const state = producers.load();
    const snapshot = state?.snapshot(this.log.logEndOffset);
    await this.writer.waitForWritten(this.log.logEndOffset, unloads ? 'wait' : 'give-up');
    // Pick the end before flushing, to keep it close to the snapshot. Recovery replays producers
    // from the snapshot, and finds a batch below that end only by scanning its segment from the
    // start.
    const checkpointEnd = segments.end;
    const flush = (): Promise<boolean> => this.writer.flushInPlace();
    await (limit?.run(flush) ?? flush());
    metadata.checkpointEnd = checkpointEnd;
    files.recordSizeAndAge(segments);

    if (producers.areMany) await memory.turn();
    const changes = new LogChanges();
    const isSnapshotFlushed = snapshot !== undefined && snapshot.endOffset <= checkpointEnd.offset;
    // Keep one snapshot at or below the high watermark, for truncation to replay from.
    if (isSnapshotFlushed)
      changes.producers(key, snapshot, store.latestSnapshotEnd(key, metadata.highWatermark));
    if (!unloads) await metadata.save(changes);
    else await this.writer.exclusive(() => this.#saveAndUnload(changes, snapshot?.endOffset));
    if (!isSnapshotFlushed || state === undefined) return;
    transactions.onSnapshotSaved(snapshot.endOffset);
    memory.onSaved(state, key, snapshot.endOffset);
  }

  async #saveAndUnload(changes: LogChanges, snapshotEnd: number | undefined): Promise<void> {
    const { key, metadata, logEndOffset } = this.log;
    const isFlushed =
      logEndOffset === metadata.checkpointEnd.offset && this.writer.unstoredBytes === 0;
    if (!isFlushed || snapshotEnd !== logEndOffset) return metadata.save(changes);
    await metadata.save(changes.markIdle(key));
    metadata.markIdle();
    // The journal is redone only for active logs, so the writer must set the flag again first.
    this.writer.detach();
    // An append may have arrived during the commit.
    if (this.log.logEndOffset === metadata.checkpointEnd.offset) this.#unload();
  }

  /**
   * Calls `action` while no write, flush or load is in flight. A load trims files, so it must not outlive
   * an unload: it could run beside the next load, or trim the files of a new log with the same key.
   */
  #whenUnused(action: () => unknown): Promise<void> {
    return this.writer.exclusive(() => this.log.files.whenNotLoading(action));
  }

  /** Requires exclusive access to the writer. */
  #unload(): void {
    this.writer.detach();
    this.log.files.unload();
    this.log.metadata.markIdle();
    this.log.producers.release();
  }
}
