/**
 * Tracks and flushes the segment files of one log that have unflushed writes. A new file is durable
 * only once its folder is synced, and a new folder once its parent is (rule write-fully-before-flush).
 *
 * Files stay open until flushed, because write-back errors are reported only to open handles. A
 * failed flush is fatal and never retried: the kernel may have dropped the dirty pages, and would
 * report success the second time (rule failed-flush-is-fatal).
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { LogContext } from '../log-context.ts';
import type { ActiveSegment } from '../segment/segment.ts';

/** Other flushes are triggered by size, so thousands of tiny segments could otherwise stay open. */
const maxUnflushedFiles = 16;

export class UnflushedFiles {
  readonly #context: LogContext;
  readonly #folder: string;
  /** Oldest first; the active segment, if it is here, is the last. */
  readonly #segments = new Set<ActiveSegment>();
  /** The segments to close once they are flushed. */
  readonly #sealed = new Set<ActiveSegment>();
  /** The last entry of `#segments` if known, which saves a set operation on every write. */
  #newest: ActiveSegment | undefined;
  #hasNewFile = false;
  #isNewFolder = false;
  /** Offset up to which everything is flushed in place. */
  #flushedTo = 0;
  #cachedTo = 0;
  #unflushedBytes = 0;
  #chain: Promise<unknown> = Promise.resolve();

  constructor(context: LogContext, folder: string) {
    this.#context = context;
    this.#folder = folder;
  }

  get count(): number {
    return this.#segments.size;
  }

  /** If true, the writer must flush before writing more, which closes the sealed files. */
  get isOverLimit(): boolean {
    return this.count > maxUnflushedFiles;
  }

  onFolderCreated(): void {
    this.#isNewFolder = true;
  }

  beforeWrite(segment: ActiveSegment): void {
    if (segment.bytes === 0) this.#hasNewFile = true;
    if (segment === this.#newest) return;
    this.#newest = segment;
    this.#segments.add(segment);
  }

  afterWrite(bytes: number): void {
    this.#unflushedBytes += bytes;
  }

  /** Written since the last flush began. */
  get unflushedBytes(): number {
    return this.#unflushedBytes;
  }

  /** Closes the segment's file as soon as it is flushed. */
  onSealed(segment: ActiveSegment): void {
    if (this.#segments.has(segment)) this.#sealed.add(segment);
    else segment.release();
  }

  /** Records that offsets below `upTo` count as stored without a flush (flush=os). */
  markStoredInPageCache(upTo: number): void {
    this.#cachedTo = upTo;
  }

  /** Whether some stored batches are neither flushed nor in the journal. */
  get reliesOnPageCache(): boolean {
    return this.#cachedTo > this.#flushedTo;
  }

  /**
   * Flushes everything written so far, which reaches at least `upTo`. Calls are serialized, so this
   * resolves to false if an earlier one left nothing to sync.
   */
  flush(upTo: number): Promise<boolean> {
    const run = this.#chain.then(async () => {
      if (this.#context.fatalError() !== undefined) {
        throw new HighwaterError(
          'STORAGE_ERROR',
          'cannot flush the log after a fatal storage error',
        );
      }
      const hasSegments = this.#segments.size > 0;
      try {
        await this.#context.watchdog.watch(this.#flushOnce());
      } catch (error) {
        // Never retry: the kernel may have dropped the dirty pages, so a second flush could succeed
        // without writing them (rule failed-flush-is-fatal).
        this.#context.onFatal(error);
        throw error;
      }
      this.#flushedTo = Math.max(this.#flushedTo, upTo);
      return hasSegments;
    });
    this.#chain = run.catch(() => undefined);
    return run;
  }

  /** Stops tracking all files, after a truncation or when the log is abandoned. */
  clear(): void {
    for (const segment of this.#sealed) segment.release();
    this.#segments.clear();
    this.#newest = undefined;
    this.#sealed.clear();
    this.#flushedTo = 0;
    this.#cachedTo = 0;
    this.#hasNewFile = false;
    this.#isNewFolder = false;
    this.#unflushedBytes = 0;
  }

  async #flushOnce(): Promise<void> {
    const flushed = [...this.#segments].map((segment) => ({ segment, bytes: segment.bytes }));
    this.#unflushedBytes = 0;
    const hadNewFile = this.#hasNewFile;
    const hadNewFolder = this.#isNewFolder;
    // A file whose first write is in flight may not exist yet, so sync the folder again next time.
    this.#hasNewFile = flushed.some(({ bytes }) => bytes === 0);
    this.#isNewFolder = false;

    for (const { segment } of flushed) await segment.sync();
    // A new file survives a crash only once its directory entry does (rule write-fully-before-flush).
    if (hadNewFile) await this.#context.fs.syncDirectory(this.#folder);
    if (hadNewFolder) await this.#context.folders.flush();

    for (const { segment, bytes } of flushed) {
      // A concurrent write may not be covered by this flush.
      if (segment.bytes !== bytes || segment.isWriting) continue;
      this.#segments.delete(segment);
      this.#newest = undefined;
      if (this.#sealed.delete(segment)) segment.release();
    }
  }
}
