/**
 * The write path of one log. One write is in flight at a time, and the batches accepted meanwhile
 * form the next one. The `FlushScheduler` then makes many writes durable together.
 *
 * A batch is normally accepted, then written to its segment, then stored: flushed, or at flush=os
 * left in the page cache. When many logs are busy, small appends are stored in the flush journal
 * first and written to the segment later, in bulk ("write-behind").
 *
 * Invariants:
 * - `writtenEnd` and `storedEnd` are batch boundaries at or below the log end offset.
 * - A batch stays in memory until it is both written and stored.
 * - No write or flush of this log is in flight during an `exclusive` task.
 * - The segment never rolls below `storedEnd`, as the journal has fixed those batches' positions.
 */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { FlushShare } from '../core/flush-plan.ts';
import { FileSystemError } from '../disk/file-system.ts';
import type { FlushTarget, JournalShare } from '../flush/flush-scheduler.ts';
import { UnflushedFiles } from '../flush/unflushed-files.ts';
import type { LogContext } from '../log-context.ts';
import type { ActiveSegment, LogBatch, WriteGroup } from '../segment/segment.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import type { LoadableLog } from './log-files.ts';
import { LogTail } from './tail-cache.ts';
import { PendingBatches, UnstoredGroups } from './write-queues.ts';

/** The delay before a write that failed on a full disk is retried. */
export const diskFullRetryMs = 500;

/** A new log takes one disk block for its folder and one for its file, however little it holds. */
const newLogBytes = 2 * 4096;

interface Log extends LoadableLog {
  readonly listener: { onStored(storedEnd: Offset): void } | undefined;
  /** Told when a write has failed, and the file was truncated back to `writtenEnd`. */
  readonly truncation: { onWriteFailed(error: unknown, writtenEnd: Offset): void };
}

export class LogWriter implements FlushTarget {
  /** The latest batches, including all that are not written yet. */
  readonly tail: LogTail;
  readonly #context: LogContext;
  readonly #log: Log;
  readonly #files: UnflushedFiles;
  readonly #pending = new PendingBatches();
  readonly #unstored = new UnstoredGroups();
  #logEndOffset: Offset;
  #writtenEnd: Offset;
  #storedEnd: Offset;
  /** Set while the log is loaded and flagged active. */
  #segments: SegmentSet | undefined;
  /** Disables write-behind until all pending batches are written. */
  #mustWrite = false;
  #isWriting = false;
  #isPumpScheduled = false;
  #flushesInFlight = 0;
  /** A write or flush failed. The writer stays stopped until `reset`. */
  #hasFailed = false;
  #isWaitingForSpace = false;
  /** The number of exclusive tasks that are running or queued. */
  #exclusiveTasks = 0;
  #exclusiveChain: Promise<unknown> = Promise.resolve();
  #progressWaiters: (() => void)[] | undefined;

  constructor(context: LogContext, log: Log) {
    this.tail = new LogTail(context.tails);
    this.#context = context;
    this.#log = log;
    this.#files = new UnflushedFiles(context, log.files.folder);
    this.#logEndOffset = this.#writtenEnd = this.#storedEnd = log.metadata.checkpointEnd.offset;
  }

  get logEndOffset(): Offset {
    return this.#logEndOffset;
  }

  get writtenEnd(): Offset {
    return this.#writtenEnd;
  }

  get storedEnd(): Offset {
    return this.#storedEnd;
  }

  /** Bytes that are waiting to be written or stored. */
  get unstoredBytes(): number {
    return this.#pending.bytes + this.#unstored.bytes;
  }

  /** Whether some stored batches exist only in the page cache. */
  get reliesOnPageCache(): boolean {
    return this.#files.reliesOnPageCache;
  }

  /** Accepts a batch that begins at the log end offset. */
  enqueue(batch: LogBatch): void {
    this.#logEndOffset = offset(batch.endOffset);
    this.tail.push(batch);
    this.#pending.push(batch);
    if (this.#context.flusher.isUsingJournal)
      this.#context.pendingMemory.track(this.#pending, batch.bytes);
    this.#context.unstored.add(batch.bytes.length, 1);
    this.#schedulePump();
  }

  /** Resolves when everything below `end` has been written, or never will be. */
  async waitForWritten(end: Offset, ifDiskFull: 'wait' | 'give-up' = 'wait'): Promise<void> {
    while (this.#writtenEnd < end && !this.#hasFailed) {
      if (this.#pending.isEmpty && !this.#isWriting) return; // The log was truncated.
      if (ifDiskFull === 'give-up' && this.#isWaitingForSpace) return;
      this.forceWrite();
      await this.#nextProgress();
    }
  }

  /** Runs `task` once in-flight I/O has finished, holding back new writes and flushes meanwhile. */
  exclusive<Result>(task: () => Promise<Result>): Promise<Result> {
    this.#exclusiveTasks++;
    const result = this.#exclusiveChain.then(async () => {
      while (this.#isWriting || this.#flushesInFlight > 0) await this.#nextProgress();
      return task();
    });
    const resume = (): void => {
      this.#exclusiveTasks--;
      this.#schedulePump();
      this.#requestFlush();
    };
    this.#exclusiveChain = result.then(resume, resume);
    return result;
  }

  /** Seals the active segment, unless it is empty or journaled batches still belong in it. */
  roll(segments: SegmentSet): Promise<void> {
    return this.exclusive(() => {
      const isAllWritten = this.#storedEnd <= this.#writtenEnd;
      if (segments.active.bytes > 0 && isAllWritten) this.#files.onSealed(segments.roll());
      return Promise.resolve();
    });
  }

  /** Flushes the written bytes without advancing `storedEnd`. For use in an exclusive task. */
  flushFiles(): Promise<unknown> {
    return this.#files.flush(this.#writtenEnd);
  }

  /** Makes the next write load the segments and set the active flag again. */
  detach(): void {
    this.#segments = undefined;
  }

  /** Forgets the batches above `end`, which will never be written. */
  discardAbove(end: Offset): void {
    this.#logEndOffset = end;
    this.tail.truncateTo(end);
  }

  /** Continues after files that end, fully flushed, at `end`. For use in an exclusive task. */
  resumeAt(end: Offset): void {
    this.discardAbove(end);
    this.reset(end);
    this.tail.markWritten(end);
    this.#notifyStored();
  }

  /** Discards all queued batches. For use in an exclusive task. */
  reset(end: Offset): void {
    const { bytes, count } = this.#pending;
    this.#pending.clear();
    this.#release(Number.POSITIVE_INFINITY);
    this.#context.unstored.add(-bytes, -count);
    this.#writtenEnd = end;
    this.#storedEnd = end;
    this.#hasFailed = false;
    this.#mustWrite = false;
    this.#segments = undefined;
    this.#files.clear();
    this.#notifyProgress();
  }

  // Flushing: the `FlushTarget` interface

  flushShare(): FlushShare | undefined {
    if (this.#exclusiveTasks > 0 || this.#hasFailed) return undefined;
    const { count: files, reliesOnPageCache: inPlaceOnly } = this.#files;
    const written = this.#unstored.bytes;
    if (written > 0) return { files, bytes: written, inPlaceOnly, isWritten: true };
    const bytes = this.#pending.unjournaledBytes;
    if (bytes === 0 || this.#isBlockedByWrite || !this.#shouldJournalFirst()) return undefined;
    return { files: 1, bytes, inPlaceOnly: false, isWritten: false };
  }

  journalShare(): JournalShare {
    const { key } = this.#log;
    if (this.#unstored.bytes > 0 || this.#segments === undefined)
      return { entries: this.#unstored.journalEntries(key), upTo: this.#writtenEnd };
    return this.#pending.journalShare(key, this.#segments.active);
  }

  forceWrite(): void {
    this.#mustWrite = true;
    this.#schedulePump();
  }

  onFlushSkipped(): void {
    this.#schedulePump();
  }

  async flushInPlace(): Promise<boolean> {
    const upTo = this.#writtenEnd;
    let flushedTo: Offset | undefined;
    this.onFlushStarted();
    try {
      const hasSynced = await this.#files.flush(upTo);
      flushedTo = upTo;
      return hasSynced;
    } finally {
      this.onFlushFinished(flushedTo);
    }
  }

  onFlushStarted(): void {
    this.#flushesInFlight++;
  }

  onFlushFinished(upTo: Offset | undefined): void {
    if (upTo === undefined) this.#hasFailed = true;
    else this.#advanceStored(upTo);
    this.#flushesInFlight--;
    this.#notifyProgress();
  }

  /** Flushes even after a failed write, because the journal is about to drop its copy. */
  async flushStored(): Promise<void> {
    await this.#whenNotExclusive();
    await this.waitForWritten(this.#storedEnd);
    await this.#whenNotExclusive();
    await this.flushInPlace();
  }

  #requestFlush(): void {
    if (this.#unstored.bytes > 0 && !this.#hasFailed) this.#context.flusher.request(this);
  }

  #release(upTo: number): void {
    const { bytes, batches } = this.#unstored.release(upTo);
    this.#context.unstored.add(-bytes, -batches);
  }

  #advanceStored(upTo: Offset): void {
    this.#release(upTo);
    this.#pending.markJournaled(upTo);
    if (upTo <= this.#storedEnd) return;
    this.#storedEnd = upTo;
    this.#notifyStored();
  }

  #notifyStored(): void {
    this.#log.metadata.markChanged();
    this.#log.listener?.onStored(this.#storedEnd);
  }

  // Writing

  /** Defers to the end of the event-loop tick, so that the tick's batches share one write. */
  #schedulePump(): void {
    if (this.#isPumpScheduled || this.#isBlockedByWrite || this.#isWaitingForSpace) return;
    if (this.#pending.isEmpty) return;
    this.#isPumpScheduled = true;
    // Count the space now: this tick may accept the first batches of thousands of logs.
    if (this.#segments === undefined && this.#log.files.bytes === 0)
      this.#context.space.use(newLogBytes);
    this.#context.pumpSoon(this);
  }

  /** Starts writing the pending batches, or offers them to the journal. */
  pump(): void {
    this.#isPumpScheduled = false;
    if (this.#isBlockedByWrite || this.#exclusiveTasks > 0 || this.#hasFailed) return;
    if (this.#pending.isEmpty) return;
    if (this.#shouldJournalFirst()) {
      if (this.#pending.unjournaledBytes > 0) this.#context.flusher.request(this);
    } else if (!this.#isWriting) {
      this.#isWriting = true;
      void this.#writePending();
    }
  }

  /** New batches wait for an ordinary write, but can be journaled during a write-behind. */
  get #isBlockedByWrite(): boolean {
    return this.#isWriting && !this.#pending.isWritingBehind;
  }

  #shouldJournalFirst(): boolean {
    const { flusher, unstored, limits } = this.#context;
    const active = this.#segments?.active;
    if (active === undefined || this.#mustWrite) return false;
    const { flush, segmentBytes } = this.#log.metadata.config;
    if (!(flusher.isUsingJournal || this.#lacksDescriptor(active)) || flush === 'os') return false;
    if (this.#unstored.bytes > 0 || this.#files.reliesOnPageCache) return false;
    if (this.#pending.bytes > limits.maxWriteBehindBytes || unstored.isHalfUsed) return false;
    return !this.#shouldRoll(active) && this.#pending.projectedSegmentBytes(active) <= segmentBytes;
  }

  /** A write would then wait for the flush of another log's file, which the journal does not. */
  #lacksDescriptor(active: ActiveSegment): boolean {
    return !active.isOpen && this.#context.handles.isExhausted;
  }

  #shouldRoll(active: ActiveSegment): boolean {
    return this.#pending.shouldRoll(
      active,
      this.#log.metadata.config,
      this.#context.clock.now(),
      this.#segments?.sealedCount,
    );
  }

  async #writePending(): Promise<void> {
    let active: ActiveSegment | undefined;
    try {
      const segments = this.#segments ?? (await this.#open());
      this.#segments = segments;
      if (this.#lacksDescriptor(segments.active) && this.#shouldJournalFirst()) return;
      while (!this.#pending.isEmpty && this.#exclusiveTasks === 0) {
        if (!this.#pending.isPositionFixed && this.#shouldRoll(segments.active))
          this.#files.onSealed(segments.roll());
        active = segments.active;
        const position = active.bytes;
        const remaining = this.#log.metadata.config.segmentBytes - position;
        const group = this.#pending.take(Math.min(remaining, this.#context.limits.maxWriteBytes));
        this.#files.beforeWrite(active);
        if (!active.tryWriteSync(group)) {
          const writing = active.write(group, this.#context);
          this.pump(); // Later batches may go to the journal meanwhile.
          await writing;
        }
        this.#onWritten(active, position, group);
        if (this.#files.isOverLimit) await this.flushInPlace();
        if (this.#shouldJournalFirst()) break;
      }
      if (this.#pending.isEmpty) this.#mustWrite = false;
    } catch (error) {
      this.#pending.putBack(this.#storedEnd);
      await this.#onWriteFailed(error, active);
    } finally {
      this.#isWriting = false;
      this.#notifyProgress();
      this.#schedulePump();
    }
  }

  #open(): Promise<SegmentSet> {
    if (this.#log.files.bytes > 0) return this.#loadAndMarkActive();
    // Thousands of new logs may be queued here. Their first blocks together can exceed the reserve.
    return this.#context.space.withReservation(newLogBytes, async (onWritten) => {
      const segments = await this.#loadAndMarkActive();
      onWritten(newLogBytes);
      return segments;
    });
  }

  async #loadAndMarkActive(): Promise<SegmentSet> {
    const segments = await this.#log.files.load();
    // Even if the folder of an empty log exists, its directory entry may not be durable.
    if (segments.bytes === 0) {
      await this.#context.folders.make(this.#log.files.folder);
      this.#files.onFolderCreated();
    }
    await this.#log.metadata.markActive();
    return segments;
  }

  #onWritten(active: ActiveSegment, position: number, group: WriteGroup): void {
    this.#pending.completeWrite();
    const { baseOffset: segmentBase, endOffset } = active;
    const isOsFlush = this.#log.metadata.config.flush === 'os';
    if (isOsFlush || endOffset <= this.#storedEnd)
      this.#context.unstored.add(-group.bytes, -group.batches.length);
    else this.#unstored.push({ segmentBase, position, endOffset, group });
    this.#files.afterWrite(group.bytes);
    this.#writtenEnd = endOffset;
    this.tail.markWritten(endOffset);
    if (isOsFlush) {
      this.#files.markStoredInPageCache(endOffset);
      this.#advanceStored(endOffset);
      this.#context.backgroundFlusher.onWritten(this, group.bytes, this.#files.unflushedBytes);
    } else {
      this.#requestFlush();
    }
    this.#notifyProgress();
  }

  /**
   * Truncates the file back to its last whole batch. Unacknowledged batches are discarded, but
   * those that the journal has stored cannot be: a full disk is then retried, and other errors are
   * fatal.
   */
  async #onWriteFailed(error: unknown, active: ActiveSegment | undefined): Promise<void> {
    // A journal write in flight may yet store these batches.
    while (this.#flushesInFlight > 0) await this.#nextProgress();
    // A flush may have persisted part of the failed write, so its removal must be flushed too.
    if (active !== undefined) this.#files.beforeWrite(active);
    const isFull = error instanceof FileSystemError && error.isFull;
    const isAcknowledged = this.#storedEnd > this.#writtenEnd;
    const shouldRetry = isAcknowledged && isFull && !this.#log.operations.isClosed;
    this.#hasFailed = !shouldRetry;
    if (this.#log.operations.isAbandoned) return;
    // Report this before awaiting: the journal no longer waits for this log, and could drop the
    // only copy of the batches.
    if (isAcknowledged && !shouldRetry) this.#context.onFatal(error);
    try {
      await active?.discardPartialWrite();
      if (shouldRetry) this.#retryLater(error);
      else if (!isAcknowledged) this.#log.truncation.onWriteFailed(error, this.#writtenEnd);
    } catch (truncateError) {
      // The leftover bytes would reappear as a torn tail after later batches.
      this.#context.onFatal(truncateError);
    }
  }

  #retryLater(error: FileSystemError): void {
    const { space, clock, logger } = this.#context;
    const message =
      'The disk is full. Acknowledged records are safe in the flush journal, and writing them to their segment will be retried.';
    logger.warn('log-waiting-for-disk-space', message, { error: error.message });
    space.onNoSpaceError();
    this.#isWaitingForSpace = true;
    clock.after(diskFullRetryMs, () => {
      this.#isWaitingForSpace = false;
      this.#schedulePump();
    });
  }

  async #whenNotExclusive(): Promise<void> {
    while (this.#exclusiveTasks > 0) await this.#exclusiveChain;
  }

  /** Resolves when the next write or flush finishes, or the writer is reset. */
  #nextProgress(): Promise<void> {
    return new Promise((resolve) => (this.#progressWaiters ??= []).push(resolve));
  }

  #notifyProgress(): void {
    const waiters = this.#progressWaiters;
    if (waiters === undefined) return;
    this.#progressWaiters = undefined;
    for (const wake of waiters) wake();
  }
}
