/**
 * The write side of one log: batches that were accepted wait in order, one write is in flight, and all that
 * arrived meanwhile goes into the next one. A group flush then makes many writes durable at once.
 *
 * accepted → written (in the file) → stored (durable, or in the page cache for flush=os).
 *
 * While many logs are busy the order is another: small appends go into the journal first, which
 * stores them, and are written behind it, many at a time. Their place in the file is fixed by then.
 *
 * Invariants: (1) stored and written are at most accepted, all on batch boundaries;
 *             (2) bytes above either are held in memory;
 *             (3) while `exclusive` work runs, no write and no flush of this log is in flight;
 *             (4) the segment does not roll below `stored`.
 * A failed write or flush stops the writer: it takes nothing until `reset`.
 */
import type { Offset } from '../../proto/model/offset.ts';
import type { FlushShare } from './core/flush-plan.ts';
import { ExclusiveWork } from './exclusive-work.ts';
import type { JournalEntry } from './journal-format.ts';
import type { LogBatch } from './log-batch.ts';
import type { LogContext } from './log-context.ts';
import { PendingBatches } from './pending-batches.ts';
import type { ActiveSegment } from './segment.ts';
import type { SegmentSet } from './segment-set.ts';
import { UnflushedFiles } from './unflushed-files.ts';
import { UnstoredGroups } from './unstored-groups.ts';
import { WriteTrouble } from './write-trouble.ts';
import type { WriterHost } from './writer-host.ts';

export class LogWriter {
  readonly files: UnflushedFiles;
  readonly #context: LogContext;
  readonly #host: WriterHost;
  readonly #pending = new PendingBatches();
  readonly #unstored = new UnstoredGroups();
  #written: Offset;
  #stored: Offset;
  /** The open segments, once the log is marked and may be written. */
  #segments: SegmentSet | undefined;
  /** Somebody needs the file to hold everything: nothing is written behind. */
  #mustWrite = false;
  #isWriting = false;
  #isPumpDue = false;
  #flushes = 0;
  readonly #exclusive = new ExclusiveWork({
    isBusy: () => this.#isWriting || this.#flushes > 0,
    onReleased: () => {
      this.#schedulePump();
      this.#requestFlush();
    },
  });
  readonly #trouble: WriteTrouble;

  constructor(context: LogContext, host: WriterHost, end: Offset) {
    this.#context = context;
    this.#host = host;
    this.#trouble = new WriteTrouble(context, host);
    this.#written = end;
    this.#stored = end;
    this.files = new UnflushedFiles(context, host.folder);
  }

  get written(): Offset {
    return this.#written;
  }

  get stored(): Offset {
    return this.#stored;
  }
  /** Accepted and not yet stored. */
  get unstoredBytes(): number {
    return this.#pending.bytes + this.#unstored.bytes;
  }

  enqueue(batch: LogBatch): void {
    this.#pending.push(batch);
    if (this.#context.flusher.isUsingJournal) this.#context.views.added(this.#pending, batch.bytes);
    this.#context.unstored.add(batch.bytes.length);
    this.#schedulePump();
  }

  /** Runs work alone: what was in flight has ended, nothing begins before the work is done. */
  exclusive<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#exclusive.run(work);
  }

  /** Resolves when everything below `end` has been written or never will be; `tried`: or finds no room. */
  async reached(end: Offset, wish: 'written' | 'tried' = 'written'): Promise<void> {
    while (this.#written < end && !this.#trouble.hasFailed) {
      if (this.#pending.isEmpty && !this.#isWriting) return; // It was cut.
      if (wish === 'tried' && this.#trouble.waitsForRoom) return;
      this.forceWrite();
      await this.#exclusive.somethingEnds();
    }
  }

  /** The log is unloaded: the next write opens it again. */
  rest(): void {
    this.#segments = undefined;
  }

  /** Only in exclusive work: the log ends here, flushed in place; what was accepted above is gone. */
  reset(end: Offset): void {
    const { unstoredBytes } = this;
    this.#pending.clear();
    this.#unstored.clear();
    this.#context.unstored.add(-unstoredBytes);
    this.#written = end;
    this.#stored = end;
    this.#trouble.hasFailed = false;
    this.#mustWrite = false;
    this.#segments = undefined;
    this.files.clear();
    this.#exclusive.ended(); // Nothing is left that anybody could wait for.
  }

  /** What a flush round would flush; undefined if there is nothing, or not now. */
  flushShare(): FlushShare | undefined {
    if (this.#exclusive.isHeld || this.#trouble.hasFailed) return undefined;
    const { count: files, reliesOnPageCache: inPlaceOnly } = this.files;
    const written = this.#unstored.bytes;
    if (written > 0) return { files, bytes: written, inPlaceOnly, isWritten: true };
    const bytes = this.#pending.unjournaledBytes;
    if (bytes === 0 || this.#isHeldUp || !this.#isForJournal()) return undefined;
    return { files: 1, bytes, inPlaceOnly: false, isWritten: false };
  }

  /** The bytes that a journal round writes, and up to where the log is stored by it. */
  journalShare(): { readonly entries: JournalEntry[]; readonly upTo: Offset } {
    const { key } = this.#host;
    if (this.#unstored.bytes > 0 || this.#segments === undefined)
      return { entries: this.#unstored.journalEntries(key), upTo: this.#written };
    return this.#pending.journalShare(key, this.#segments.active);
  }

  /** What waits is written, and not left to the journal. */
  forceWrite(): void {
    this.#mustWrite = true;
    this.#schedulePump();
  }

  /** Whether to journal or to write is decided again: the reasons may have changed since it asked. */
  onFlushSkipped(): void {
    this.#schedulePump();
  }

  /** Flushes the files for what is written now; on success that is stored. */
  async flushInPlace(): Promise<void> {
    const upTo = this.#written;
    let reached: Offset | undefined;
    this.onFlushStarted();
    try {
      await this.files.flush(upTo);
      reached = upTo;
    } finally {
      this.onFlushFinished(reached);
    }
  }

  /** A flush is in flight: no exclusive work begins until it has ended. */
  onFlushStarted(): void {
    this.#flushes++;
  }

  /** Everything below `upTo` is stored; undefined after a failure. */
  onFlushFinished(upTo: Offset | undefined): void {
    if (upTo === undefined) this.#trouble.hasFailed = true;
    else this.#advanceStored(upTo);
    this.#flushes--;
    this.#exclusive.ended();
  }

  /** Flushes in place what the journal holds of this log, which forgets it; after a failure too. */
  async flushStored(): Promise<void> {
    await this.#exclusive.released();
    await this.reached(this.#stored);
    await this.#exclusive.released();
    await this.flushInPlace();
  }

  #requestFlush(): void {
    if (this.#unstored.bytes > 0 && !this.#trouble.hasFailed) this.#context.flusher.request(this);
  }

  /** At the end of the turn, so that all that one turn accepted goes into one write. */
  #schedulePump(): void {
    if (this.#isPumpDue || this.#isHeldUp || this.#trouble.waitsForRoom) return;
    if (this.#pending.isEmpty) return;
    this.#isPumpDue = true;
    if (this.#segments === undefined) this.#host.willOpen();
    this.#context.pumpSoon(this);
  }

  /** Writes what waits, or has the journal take it. */
  pump(): void {
    this.#isPumpDue = false;
    if (this.#isHeldUp || this.#exclusive.isHeld || this.#trouble.hasFailed) return;
    if (this.#pending.isEmpty) return;
    if (this.#isForJournal()) {
      if (this.#pending.unjournaledBytes > 0) this.#context.flusher.request(this);
    } else if (!this.#isWriting) {
      this.#isWriting = true;
      void this.#writePending();
    }
  }

  /** What comes next waits for the write in flight; not for one behind the journal. */
  get #isHeldUp(): boolean {
    return this.#isWriting && !this.#pending.isWritingBehind;
  }

  /** True while what waits is better stored by the journal than written at once. */
  #isForJournal(): boolean {
    const { flusher, unstored, limits } = this.#context;
    const active = this.#segments?.active;
    if (active === undefined || this.#mustWrite) return false;
    if (!flusher.isUsingJournal || this.#host.config().flush === 'os') return false;
    if (this.#unstored.bytes > 0 || this.files.reliesOnPageCache) return false;
    if (this.#pending.bytes > limits.maxWriteBehindBytes || unstored.isHalfUsed) return false;
    const { segmentBytes } = this.#host.config();
    return !this.#isOver(active) && this.#pending.projectedSegmentBytes(active) <= segmentBytes;
  }

  #isOver(active: ActiveSegment): boolean {
    return this.#pending.shouldRoll(active, this.#host.config(), this.#context.clock.now());
  }

  async #writePending(): Promise<void> {
    let active: ActiveSegment | undefined;
    try {
      // Open and marked until `rest` or `reset` says otherwise.
      const segments = this.#segments ?? (await this.#host.openForWriting());
      this.#segments = segments;
      while (!this.#pending.isEmpty && !this.#exclusive.isHeld) {
        active = this.#segmentFor(segments);
        const room = this.#host.config().segmentBytes - active.bytes;
        const group = this.#pending.take(Math.min(room, this.#context.limits.maxWriteBytes));
        const position = active.bytes;
        this.files.beforeWrite(active);
        if (!active.tryWriteSync(group)) {
          const writing = active.write(group, this.#context);
          this.pump(); // The journal may take what comes next at once.
          await writing;
        }
        this.#pending.completeWrite();
        const { baseOffset: segmentBase, endOffset } = active;
        const isCacheEnough = this.#host.config().flush === 'os';
        if (isCacheEnough || endOffset <= this.#stored) this.#context.unstored.add(-group.bytes);
        else this.#unstored.push({ segmentBase, position, endOffset, group });
        this.files.afterWrite(group.bytes);
        this.#afterWrite(endOffset, group.bytes, isCacheEnough);
        if (this.files.isOverLimit) await this.flushInPlace();
        if (this.#isForJournal()) break; // It was written behind the journal, which takes the rest.
      }
      if (this.#pending.isEmpty) this.#mustWrite = false;
    } catch (error) {
      this.#pending.putBack(this.#stored);
      await this.#failWrite(error, active);
    } finally {
      this.#isWriting = false;
      this.#exclusive.ended();
      this.#schedulePump();
    }
  }

  /** The segment for the next batch: the active one, or a fresh one where that is full. */
  #segmentFor(segments: SegmentSet): ActiveSegment {
    const { isPositionFixed: isPlaced } = this.#pending;
    if (!isPlaced && this.#isOver(segments.active)) this.files.onSealed(segments.roll());
    return segments.active;
  }

  #afterWrite(end: Offset, bytes: number, isCacheEnough: boolean): void {
    this.#written = end;
    this.#host.onWritten(end);
    if (isCacheEnough) {
      this.files.markStoredInPageCache(end);
      this.#advanceStored(end);
      this.#context.backgroundFlusher.onWritten(this, bytes);
    } else this.#requestFlush();
    this.#exclusive.ended();
  }

  #advanceStored(upTo: Offset): void {
    this.#context.unstored.add(-this.#unstored.release(upTo));
    this.#pending.markJournaled(upTo);
    if (upTo <= this.#stored) return;
    this.#stored = upTo;
    this.#host.onStored();
  }

  async #failWrite(error: unknown, active: ActiveSegment | undefined): Promise<void> {
    // What could not be written may be in a journal round under way: then it is acknowledged, and not given up.
    while (this.#flushes > 0) await this.#exclusive.somethingEnds();
    // A flush may have made a part of it durable: that it is cut back has to be flushed as well.
    if (active !== undefined) this.files.beforeWrite(active);
    const ends = { written: this.#written, stored: this.#stored };
    await this.#trouble.failed(error, active, { ...ends, onRetry: () => this.#schedulePump() });
  }
}
