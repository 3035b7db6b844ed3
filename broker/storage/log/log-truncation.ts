/**
 * Removes batches from the end of one log: when replication finds that the log has diverged, and when
 * a write has failed. The log rejects appends meanwhile.
 */

import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { minOffset, type Offset, offset } from '../../../proto/model/offset.ts';
import { truncateEpochs } from '../core/epoch-history.ts';
import { noProducers } from '../core/packed-producers.ts';
import { FileSystemError } from '../disk/file-system.ts';
import { LogChanges } from '../log-store.ts';
import { type LogBounds, trimFiles } from '../segment/segment-files.ts';
import { findPosition } from '../segment/segment-lookup.ts';
import type { StatefulLog } from './log-checkpoints.ts';
import { ignoreDamagedLog } from './log-files.ts';
import { LogPart } from './log-part.ts';

/** A write failed, and the accepted batches at or above `logEndOffset` were discarded. */
export interface LogFailure {
  readonly code: Extract<ErrorCode, 'DISK_FULL' | 'STORAGE_ERROR' | 'CORRUPT_LOG'>;
  readonly logEndOffset: Offset;
  readonly cause: unknown;
}

interface Log extends StatefulLog {
  readonly listener: { onFailure(failure: LogFailure): void } | undefined;
}

export class LogTruncation extends LogPart<Log> {
  /** Records below this offset were already in the log when the node started. */
  #recoveredEnd = this.writer.logEndOffset;
  #pending = 0;
  #pendingResets = 0;
  #isRunning = false;
  /** Memory does not match the files yet. This outlasts a truncation that fails. */
  #hasFailedWrite = false;

  /** True from a call of `truncateTo` or `resetTo` until it has finished. */
  get isPending(): boolean {
    return this.#pending > 0;
  }

  /** Like `isPending`, for `resetTo` only. */
  get isResetting(): boolean {
    return this.#pendingResets > 0;
  }

  /** True while a truncation is changing the log, and from a failed write until the log has recovered. */
  get isRunning(): boolean {
    return this.#isRunning;
  }

  /**
   * Durably truncates the log, its epochs and its producer state to the batch boundary at or below
   * `to`, and returns the new log end offset (rule truncation-trims-state). Truncating below the high watermark
   * requires `keepCopy`, which first copies the removed bytes to the `kept` directory.
   */
  truncateTo(to: Offset, { keepCopy }: { readonly keepCopy: boolean }): Promise<Offset> {
    return this.#run(async () => {
      const { metadata, logEndOffset } = this.log;
      const { highWatermark } = metadata;
      if (to < highWatermark && !keepCopy) {
        const message = `cannot truncate the log to offset ${to}, below its high watermark ${highWatermark}`;
        throw new HighwaterError('POSSIBLE_LOSS', message, { details: { to, highWatermark } });
      }
      // Do not wait for batches that are about to be discarded. On a full disk they would block the
      // operations that free space.
      await this.writer.waitForWritten(keepCopy ? logEndOffset : minOffset(to, logEndOffset));
      return this.writer.exclusive(() => this.#truncate(to, keepCopy));
    });
  }

  /** Discards all records and restarts the log, empty, at `start` (rule retention-and-resets). */
  resetTo(start: Offset): Promise<void> {
    this.#pendingResets++;
    const reset = this.#run(() => this.writer.exclusive(() => this.#reset(start)));
    return reset.finally(() => this.#pendingResets--);
  }

  #run<Result>(truncate: () => Promise<Result>): Promise<Result> {
    this.#pending++;
    return this.log.operations.run(async () => {
      this.#isRunning = true;
      try {
        return await this.log.files.rewrite(truncate);
      } finally {
        this.#isRunning = this.#hasFailedWrite;
        this.#pending--;
      }
    });
  }

  async #truncate(to: Offset, keepCopy: boolean): Promise<Offset> {
    const { handles, indexes, store, tailQuarantine } = this.context;
    const { key, metadata, files, producers, transactions, logEndOffset } = this.log;
    const target = offset(Math.max(metadata.logStartOffset, Math.min(to, logEndOffset)));
    const segments = await files.loadForTruncation(target);
    await this.writer.flushFiles();
    const isDamaged = metadata.damage !== undefined;
    const start = metadata.logStartOffset;
    // Damage below the target is repaired first. Truncating there would discard intact batches.
    // If every file below the target is missing, there are none to keep.
    const end =
      isDamaged && segments.floor(target) === undefined
        ? { offset: start, segmentBase: start, position: 0 }
        : await findPosition(handles, segments, target, isDamaged, !isDamaged);
    if (keepCopy) await files.keepCopy(segments, end);
    else if (end.offset < this.#recoveredEnd && !isDamaged)
      await tailQuarantine?.keep(key, files.folder, end);
    await this.#prepare();

    metadata.epochs = truncateEpochs(metadata.epochs, end.offset);
    metadata.logStartOffset = minOffset(metadata.logStartOffset, end.offset);
    // Below the high watermark, stable transactions lose their markers and become open again.
    if (end.offset < metadata.highWatermark) transactions.follow(undefined);
    const changes = new LogChanges();
    changes.truncateProducers(key, end.offset);
    changes.segmentSizes(key, { from: end.segmentBase });
    store.truncateCleanerCheckpoint(changes, key, end.offset);
    // Segments below the log start offset are still in `segments`. The next load removes them.
    await this.#commit({ removeTo: offset(0), end }, changes);

    segments.truncateTo(end);
    files.replace(segments);
    await indexes.remove(key, end.segmentBase);
    // Memory must follow the files even if the replay fails. The next use of the producer state
    // retries it and reports the error.
    producers.adopt(await producers.replay(segments, end.offset).catch(() => undefined));
    this.#resumeAt(end.offset);
    return end.offset;
  }

  async #reset(start: Offset): Promise<void> {
    const { key, metadata, files, producers, transactions } = this.log;
    const segments = await files.loadForTruncation('all');
    await this.writer.flushFiles();
    await this.#prepare();

    metadata.epochs = [];
    metadata.logStartOffset = start;
    metadata.highWatermark = start;
    const end = { offset: start, segmentBase: start, position: 0 };
    // Forget all producers: their batches may never have been part of the new log's history. No
    // open transaction is lost, because a leader never deletes records above its last stable
    // offset.
    const empty = { endOffset: start, largestTimestamp: -1, producers: noProducers };
    const changes = new LogChanges()
      .truncateProducers(key, start)
      .segmentSizes(key, { from: 0 })
      .producers(key, empty, start);
    transactions.removeAbortsBelow(changes, start);
    this.context.store.truncateCleanerCheckpoint(changes, key, 0);
    await this.#commit({ removeTo: start, end }, changes);

    segments.restart(end);
    files.replace(segments);
    await this.context.indexes.remove(key);
    producers.adopt(undefined);
    this.writer.tail.clear();
    this.#resumeAt(start);
  }

  /** Call before changing the metadata, or a half-updated version of it would be saved. */
  async #prepare(): Promise<void> {
    const { fs } = this.context;
    const { folder } = this.log.files;
    // A crashed process may have deleted files of an idle log without syncing the folder. Recovery
    // skips idle logs, so a power loss could still bring those files back.
    if ((await fs.stat(folder)) !== undefined) await fs.syncDirectory(folder);
    await this.log.metadata.markActive();
  }

  /**
   * Commits the intent, truncates the files, then clears the intent. Recovery finishes an
   * interrupted truncation, which is safe to repeat as nothing is appended meanwhile (rule truncation-is-crash-safe).
   */
  async #commit(bounds: LogBounds, changes: LogChanges): Promise<void> {
    const { fs, handles, journal, onFatal } = this.context;
    const { metadata, files, integrity } = this.log;
    integrity.origin = undefined;
    this.#recoveredEnd = minOffset(this.#recoveredEnd, bounds.end.offset);
    metadata.verifiedEnd = offset(0);
    metadata.checkpointEnd = bounds.end;
    metadata.oldestTimestamp = -1; // It may have come from a truncated batch.
    metadata.highWatermark = minOffset(metadata.highWatermark, bounds.end.offset);
    metadata.journalFence = journal.nextSequence;
    metadata.isTruncating = true;
    await metadata.save(changes);
    await trimFiles({ fs, handles, folder: files.folder }, bounds).catch((error: unknown) => {
      // Fatal even on a full disk: the next startup would truncate anything stored from now on.
      onFatal(error);
      throw error;
    });
    metadata.isTruncating = false;
    await metadata.save();
  }

  /** Resets the in-memory state to match files that end, fully flushed, at `end`. */
  #resumeAt(end: Offset): void {
    const { files, integrity } = this.log;
    files.invalidateReader();
    files.generation++;
    integrity.damagedRanges = integrity.damagedRanges.filter(
      ({ segment }) => segment.endOffset <= end,
    );
    this.#hasFailedWrite = false;
    this.writer.resumeAt(end);
  }

  /**
   * Discards the batches above `end` and rejects appends until the log has recovered. A full disk may
   * be temporary. Any other I/O error is fatal to the node (rules failed-flush-is-fatal and disk-reserve).
   */
  onWriteFailed(error: unknown, end: Offset): void {
    const { metadata, files, producers, operations } = this.log;
    const code = failureCode(error);
    if (code === 'DISK_FULL') this.context.space.onNoSpaceError();
    if (code === 'STORAGE_ERROR') this.context.onFatal(error);

    this.writer.discardAbove(end);
    // A follower's high watermark can cover batches that were accepted but never written.
    metadata.highWatermark = minOffset(metadata.highWatermark, end);
    metadata.epochs = truncateEpochs(metadata.epochs, offset(end + 1));
    producers.release();
    this.#isRunning = true;
    this.#hasFailedWrite = true;
    const { generation } = files;
    operations.run(() => this.#recover(code, end, generation)).catch(this.context.onFatal);
    this.log.listener?.onFailure({ code, logEndOffset: end, cause: error });
  }

  async #recover(code: LogFailure['code'], end: Offset, generation: number): Promise<void> {
    const { metadata, files, operations } = this.log;
    // A truncation queued earlier has already resynchronized memory, possibly below `end`.
    if (files.generation !== generation || operations.isClosed) return;
    // The files do not match the metadata. A truncation fixes that, or recovery at the next startup.
    if (code === 'CORRUPT_LOG') return metadata.markActive();
    // Nothing is flushed after a fatal error, so resuming would count unflushed bytes as stored.
    if (code === 'STORAGE_ERROR') return;
    await this.writer.exclusive(() => this.resumeAfterFailure(end));
  }

  /** Accepts appends again, if a write had failed. Requires exclusive access to the writer. */
  async resumeAfterFailure(end: Offset): Promise<void> {
    if (!this.#hasFailedWrite) return;
    const { metadata, files, producers } = this.log;
    const segments = await files.load();
    await this.writer.flushFiles();
    // A journal block whose write failed may still be intact, and redoing it would overwrite
    // newer batches. Everything is now flushed in place, so fence off all existing blocks.
    metadata.checkpointEnd = segments.end;
    metadata.journalFence = this.context.journal.nextSequence;
    await metadata.save();
    producers.adopt(await producers.replay(segments, end).catch(ignoreDamagedLog));
    this.#resumeAt(end);
    this.#isRunning = false;
  }
}

function failureCode(error: unknown): LogFailure['code'] {
  if (error instanceof FileSystemError && error.isFull) return 'DISK_FULL';
  if (error instanceof HighwaterError && error.code === 'CORRUPT_LOG') return 'CORRUPT_LOG';
  return 'STORAGE_ERROR';
}
