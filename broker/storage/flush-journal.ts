/**
 * The flush journal of a data directory: rounds that touch many logs write their bytes once more,
 * here, and one fdatasync makes them durable. The segments have been written too, unflushed.
 *
 * It is a ring of files of fixed size. When one is full the next is used. Once half of them are full, the
 * logs with bytes in these are flushed in place behind it; then they are free again. While none is free,
 * or the disk has no room for a block beside its reserve, rounds flush in place.
 *
 * Invariants: (1) one block is written at a time, so that at most the last one is torn;
 *             (2) sequences rise by one, from file to file in the order of the ring;
 *             (3) a file is written over only once all bytes in it are flushed in place.
 * Truncation and deletion of a log leave a fence in its record: blocks below it are void for it.
 */
import { invariant } from '../../proto/model/invariant.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import {
  type FileHandle,
  type FileSystem,
  FileSystemError,
  writeAll,
} from '../../proto/runtime/file-system.ts';
import type { LogRules } from './core/rules.ts';
import type { DiskSpace } from './disk-space.ts';
import {
  blockBytes,
  blockHeaderBytes,
  encodeBlock,
  type JournalEntry,
  paddedBytes,
} from './journal-format.ts';

/** A log with bytes in the journal. */
export interface JournaledLog {
  /** Flushes in place what has been written so far. */
  flushStored(): Promise<void>;
}

interface JournalFile {
  readonly path: string;
  handle: FileHandle | undefined;
  /** How far it was written: only a block that ends beyond takes room on the disk. */
  bytes: number;
  /** Its name in the folder is durable. */
  isNamed: boolean;
  /** Sequence of its first block; undefined while it is free. */
  firstSequence: number | undefined;
  users: Set<JournaledLog>;
}

/** Where the ring lives and how large it is. */
export interface FlushJournalOptions {
  readonly fs: FileSystem;
  readonly space: Pick<DiskSpace, 'hasSpace' | 'use'>;
  readonly path: string;
  readonly fileBytes: number;
  readonly maxFiles: number;
  readonly rules: LogRules;
  /** Makes it durable that blocks below a sequence are not needed any more. */
  saveFloor(sequence: number): Promise<void>;
  /** Makes it durable that the ring has so many files. */
  saveFileCount(count: number): Promise<void>;
  onFatal(error: unknown): void;
}

/** Blocks up to this size are put together in memory: those of rounds that touch many logs. */
const scratchBytes = 1024 * 1024;

/** Logs flushed at once behind the journal: it must leave the disk to the rounds. */
const flushesBehindMax = 2;

/** The file of the ring with a number. */
export function journalFilePath(path: string, number: number): string {
  return `${path}/${String(number).padStart(4, '0')}.journal`;
}

export class FlushJournal {
  readonly #place: FlushJournalOptions;
  readonly #files: JournalFile[];
  #current = 0;
  #position = 0;
  #nextSequence: number;
  #retiring: Promise<void> = Promise.resolve();
  /** Holds the one block that is being written; undefined before the first. */
  #scratch: Buffer | undefined;
  /** The last block found no room: none follows it before all others are free. */
  #isBroken = false;
  #isClosed = false;

  /** The ring is taken to be free: what it held has been redone. */
  constructor(place: FlushJournalOptions, nextSequence: number) {
    this.#place = place;
    this.#nextSequence = nextSequence;
    this.#files = Array.from({ length: place.maxFiles }, (_, number) => ({
      path: journalFilePath(place.path, number),
      handle: undefined,
      bytes: 0,
      isNamed: false,
      firstSequence: undefined,
      users: new Set(),
    }));
  }

  /** The sequence of the next block: the fence for a log that is cut or deleted. */
  get nextSequence(): number {
    return this.#nextSequence;
  }

  /** Before the first block, and once the floor is there: no fence may name a sequence that a crash takes back. */
  beginAt(sequence: number): void {
    invariant(sequence >= this.#nextSequence, 'sequences never go back');
    this.#nextSequence = sequence;
  }

  /** True if a round of `count` entries with so many bytes can be written at once. */
  hasCapacity(bytes: number, count: number): boolean {
    if (this.#isClosed || this.#isBroken) return false;
    const needed = paddedBytes(blockHeaderBytes + 40 * count + bytes);
    const { fileBytes, space } = this.#place;
    if (needed > fileBytes) return false;
    const mustTurn = this.#position + needed > fileBytes;
    if (mustTurn && this.#next().firstSequence !== undefined) return false;
    const growth = mustTurn
      ? needed - this.#next().bytes
      : this.#position + needed - this.#file(this.#current).bytes;
    return growth <= 0 || space.hasSpace(growth);
  }

  /** Makes the entries durable; false: there is no room for them. Any other failure is fatal to the node. */
  async write(entries: readonly JournalEntry[], users: Iterable<JournaledLog>): Promise<boolean> {
    const needed = paddedBytes(blockBytes(entries));
    if (this.#position + needed > this.#place.fileBytes) await this.#turn();
    const file = this.#file(this.#current);
    const sequence = this.#nextSequence++;
    file.firstSequence ??= sequence;
    for (const user of users) file.users.add(user);
    const position = this.#position;
    this.#position += needed;

    const { fs, path, rules, space } = this.#place;
    space.use(Math.max(0, this.#position - file.bytes));
    this.#scratch ??= Buffer.allocUnsafeSlow(scratchBytes);
    try {
      file.handle ??= await fs.open(file.path, 'create');
      await writeAll(file.handle, encodeBlock(entries, sequence, this.#scratch), position);
    } catch (error) {
      if (!(error instanceof FileSystemError && error.isFull)) throw error;
      this.#breakOff();
      return false;
    }
    file.bytes = Math.max(file.bytes, position + needed);
    if (rules.flushesJournal) await file.handle.sync();
    if (!file.isNamed) {
      await fs.syncDirectory(path);
      file.isNamed = true;
      // Not its place in the ring: one before it may have found no room, and is not there.
      await this.#place.saveFileCount(this.#files.filter(({ isNamed }) => isNamed).length);
    }
    return true;
  }

  /** Waits until full files are free; the caller has flushed everything in place. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#retiring;
    for (const file of this.#files) {
      await file.handle?.close();
      file.handle = undefined;
    }
  }

  #file(number: number): JournalFile {
    const file = this.#files[number % this.#files.length];
    invariant(file !== undefined, 'the ring has files');
    return file;
  }

  #next(): JournalFile {
    return this.#file(this.#current + 1);
  }

  /** On to the next file; the full one is freed behind. */
  async #turn(): Promise<void> {
    invariant(this.#next().firstSequence === undefined, 'room was asked for before');
    this.#current = (this.#current + 1) % this.#files.length;
    this.#position = 0;
    this.#retire(() => this.#retireHalf());
    // Its blocks are written over next, and a torn one must not look like the loss of a needed one.
    if (this.#place.rules.raisesFloor) await this.#place.saveFloor(this.#oldestNeeded());
  }

  /**
   * The block that found no room leaves a gap in the sequences, since fences may name it. With everything
   * before it flushed in place the next one is the first that is needed, and stands in a file of its own.
   */
  #breakOff(): void {
    this.#isBroken = true;
    this.#position = this.#place.fileBytes;
    this.#retire(async () => {
      const used = this.#files.filter((file) => file.firstSequence !== undefined);
      await retire(used, this.#place.rules);
      this.#isBroken = false;
    });
  }

  /** One flush of a log then serves for what several files hold of it. */
  async #retireHalf(): Promise<void> {
    const current = this.#file(this.#current);
    const full = this.#files.filter((file) => file !== current && file.firstSequence !== undefined);
    if (full.length >= Math.floor(this.#files.length / 2)) await retire(full, this.#place.rules);
  }

  #retire(work: () => Promise<void>): void {
    this.#retiring = this.#retiring
      .then(work)
      .catch((error: unknown) => this.#place.onFatal(error));
  }

  #oldestNeeded(): number {
    let oldest = this.#nextSequence;
    for (const { firstSequence } of this.#files) {
      if (firstSequence !== undefined && firstSequence < oldest) oldest = firstSequence;
    }
    return oldest;
  }
}

/** Flushes in place everything that the files hold; then they are free. */
async function retire(files: readonly JournalFile[], rules: LogRules): Promise<void> {
  const users = new Set(files.flatMap((file) => [...file.users]));
  // The newest first.
  const newest = rules.freesFlushed ? [...users].reverse() : [];
  await forEachConcurrent(newest, flushesBehindMax, (user) => user.flushStored());
  for (const file of files) {
    file.users = new Set();
    file.firstSequence = undefined;
  }
}
