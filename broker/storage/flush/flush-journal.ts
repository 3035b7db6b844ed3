/**
 * A write-ahead journal shared by all logs. A flush round that touches many logs copies their new
 * bytes here as one block, so a single fdatasync makes them all durable.
 *
 * The journal is a ring of fixed-size files. Once half are full, the logs with data in them are
 * flushed in place, which frees those files for reuse. Truncation and deletion need no entries:
 * they save a *fence* in the log's metadata, a sequence number below which recovery ignores that
 * log's entries. The *floor*, saved in `LogStore`, is the sequence number below which blocks are
 * obsolete for all logs.
 *
 * Invariants:
 * - Blocks are written one at a time, so only the last one can be torn.
 * - Sequence numbers are consecutive, continuing from file to file.
 * - A file is overwritten only after all its data has been flushed in place.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import {
  type FileHandle,
  type FileSystem,
  FileSystemError,
  writeAll,
} from '../disk/file-system.ts';
import type { DiskSpace } from '../disk-space.ts';
import { LogChanges, type LogStore } from '../log-store.ts';
import {
  blockBytes,
  blockHeaderBytes,
  encodeBlock,
  type JournalEntry,
  paddedBytes,
} from './journal-format.ts';

/** A log with bytes in the journal. */
export interface JournaledLog {
  /** Writes and flushes all stored batches to the log's own segment files. */
  flushStored(): Promise<void>;
}

interface JournalFile {
  readonly path: string;
  handle: FileHandle | undefined;
  /** The file's length. Only blocks that extend it use more disk space. */
  bytes: number;
  /** Whether the file's directory entry is durable. */
  isEntrySynced: boolean;
  /** Undefined while the file is free. */
  firstSequence: number | undefined;
  logs: Set<JournaledLog>;
}

export interface FlushJournalOptions {
  readonly fs: FileSystem;
  readonly space: Pick<DiskSpace, 'hasSpace' | 'use'>;
  readonly path: string;
  readonly fileBytes: number;
  readonly maxFiles: number;
  readonly store: LogStore;
  onFatal(error: unknown): void;
}

/** Blocks up to this size can be assembled in a reusable buffer. */
const scratchBytes = 1024 * 1024;

/** Kept low, so that freeing journal files leaves disk time for flush rounds. */
const maxConcurrentFlushes = 2;

function journalFilePath(path: string, number: number): string {
  return `${path}/${String(number).padStart(4, '0')}.journal`;
}

export class FlushJournal {
  readonly #options: FlushJournalOptions;
  readonly #files: JournalFile[];
  #current = 0;
  #position = 0;
  #nextSequence: number;
  #backgroundWork: Promise<void> = Promise.resolve();
  /** Allocated on first use. */
  #scratch: Buffer | undefined;
  /** The last write hit a full disk. No block follows until all files have been freed. */
  #isSuspended = false;
  #isClosed = false;

  /** Assumes that all files are free, because their contents have been replayed. */
  constructor(options: FlushJournalOptions, nextSequence: number) {
    this.#options = options;
    this.#nextSequence = nextSequence;
    this.#files = Array.from({ length: options.maxFiles }, (_, number) => ({
      path: journalFilePath(options.path, number),
      handle: undefined,
      bytes: 0,
      isEntrySynced: false,
      firstSequence: undefined,
      logs: new Set(),
    }));
  }

  /** The sequence of the next block, used as the fence when a log is created or truncated. */
  get nextSequence(): number {
    return this.#nextSequence;
  }

  /**
   * Skips ahead before the first write. The floor must already be saved at `sequence`, or a fence
   * could refer to a sequence that a crash rolls back.
   */
  beginAt(sequence: number): void {
    invariant(sequence >= this.#nextSequence, 'the journal sequence must not decrease');
    this.#nextSequence = sequence;
  }

  /** Whether a block of `count` entries and `bytes` of payload fits both the ring and the disk. */
  hasCapacity(bytes: number, count: number): boolean {
    if (this.#isClosed || this.#isSuspended) return false;
    const needed = paddedBytes(blockHeaderBytes + 40 * count + bytes);
    const { fileBytes, space } = this.#options;
    if (needed > fileBytes) return false;
    const mustRotate = this.#position + needed > fileBytes;
    if (mustRotate && this.#next().firstSequence !== undefined) return false;
    const growth = mustRotate
      ? needed - this.#next().bytes
      : this.#position + needed - this.#file(this.#current).bytes;
    return growth <= 0 || space.hasSpace(growth);
  }

  /** Writes the entries durably. Returns false if the disk is full. Any other error is fatal. */
  async write(entries: readonly JournalEntry[], logs: Iterable<JournaledLog>): Promise<boolean> {
    const needed = paddedBytes(blockBytes(entries));
    if (this.#position + needed > this.#options.fileBytes) await this.#rotate();
    const file = this.#file(this.#current);
    const sequence = this.#nextSequence++;
    file.firstSequence ??= sequence;
    for (const log of logs) file.logs.add(log);
    const position = this.#position;
    this.#position += needed;

    const { fs, path, space } = this.#options;
    space.use(Math.max(0, this.#position - file.bytes));
    this.#scratch ??= Buffer.allocUnsafeSlow(scratchBytes);
    try {
      file.handle ??= await fs.open(file.path, 'create');
      await writeAll(file.handle, encodeBlock(entries, sequence, this.#scratch), position);
    } catch (error) {
      if (!(error instanceof FileSystemError && error.isFull)) throw error;
      this.#suspend();
      return false;
    }
    file.bytes = Math.max(file.bytes, position + needed);
    await file.handle.sync();
    if (!file.isEntrySynced) {
      await fs.syncDirectory(path);
      file.isEntrySynced = true;
      await this.#saveFileCount();
    }
    return true;
  }

  /** Waits for files that are being freed. The caller has already flushed all logs in place. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#backgroundWork;
    for (const file of this.#files) {
      await file.handle?.close();
      file.handle = undefined;
    }
  }

  async #saveFileCount(): Promise<void> {
    const { store } = this.#options;
    // Count the files rather than using the ring index: a full disk may have left one uncreated.
    const count = this.#files.filter(({ isEntrySynced }) => isEntrySynced).length;
    if (count > store.journalFileCount())
      await store.commit(new LogChanges().journalFileCount(count));
  }

  #file(number: number): JournalFile {
    const file = this.#files[number % this.#files.length];
    invariant(file !== undefined, 'the journal must have at least one file');
    return file;
  }

  #next(): JournalFile {
    return this.#file(this.#current + 1);
  }

  /** Moves to the next file, and frees full ones in the background. */
  async #rotate(): Promise<void> {
    invariant(
      this.#next().firstSequence === undefined,
      'the next journal file must be free before rotating',
    );
    this.#current = (this.#current + 1) % this.#files.length;
    this.#position = 0;
    this.#inBackground(() => this.#freeIfHalfFull());
    // Raise the floor first, or a partly overwritten file would look like the loss of needed
    // blocks.
    await this.#options.store.commit(new LogChanges().journalFloor(this.#oldestNeeded()));
  }

  /**
   * A failed block leaves a gap, since fences may refer to its sequence. Flushing everything in
   * place makes the gap harmless: the next block is then the oldest needed, and starts a new file.
   */
  #suspend(): void {
    this.#isSuspended = true;
    this.#position = this.#options.fileBytes;
    this.#inBackground(async () => {
      const used = this.#files.filter((file) => file.firstSequence !== undefined);
      await freeFiles(used);
      this.#isSuspended = false;
    });
  }

  /** Frees files in bulk, so that one flush of a log covers its data in several of them. */
  async #freeIfHalfFull(): Promise<void> {
    const current = this.#file(this.#current);
    const full = this.#files.filter((file) => file !== current && file.firstSequence !== undefined);
    if (full.length >= Math.floor(this.#files.length / 2)) await freeFiles(full);
  }

  #inBackground(work: () => Promise<void>): void {
    this.#backgroundWork = this.#backgroundWork
      .then(work)
      .catch((error: unknown) => this.#options.onFatal(error));
  }

  #oldestNeeded(): number {
    let oldest = this.#nextSequence;
    for (const { firstSequence } of this.#files) {
      if (firstSequence !== undefined && firstSequence < oldest) oldest = firstSequence;
    }
    return oldest;
  }
}

/** Flushes the logs that have data in these files, then marks the files as free. */
async function freeFiles(files: readonly JournalFile[]): Promise<void> {
  const logs = new Set(files.flatMap((file) => [...file.logs]));
  const newestFirst = [...logs].reverse();
  await forEachConcurrent(newestFirst, maxConcurrentFlushes, (log) => log.flushStored());
  for (const file of files) {
    file.logs = new Set();
    file.firstSequence = undefined;
  }
}
