/**
 * Redoes the flush journal after a crash by writing its entries back to their segments. This is
 * idempotent, and must run before anything reads the segments.
 *
 * An entry is redone only if its log is flagged active and the entry lies above both the log's
 * fence and its checkpoint end. Any other entry is already flushed, or its log has since been
 * truncated, deleted or recreated.
 */

import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import {
  type FileHandle,
  type FileSystem,
  FileSystemError,
  writeAll,
} from '../disk/file-system.ts';
import {
  type BlockHeader,
  blockAlignment,
  blockHeaderBytes,
  decodeBlock,
  isLaterSequence,
  type JournalEntry,
  paddedBytes,
  readBlockHeader,
} from '../flush/journal-format.ts';
import { logName } from '../log-key.ts';
import type { LogMetadata, LogPosition } from '../log-metadata.ts';
import { type LogStore, unknownJournalFloor } from '../log-store.ts';
import type { HandleLease, HandlePool } from '../segment/handle-pool.ts';
import { segmentFileName } from '../segment/segment-files.ts';
import { ignoreUnreadable, readFully } from '../segment/segment-scan.ts';

export interface RedoOptions {
  readonly fs: FileSystem;
  readonly handles: HandlePool;
  readonly journalPath: string;
  readonly logsPath: string;
  /** Blocks below this sequence are obsolete. */
  readonly floor: number;
  /** The expected number of journal files. A missing one may have held stored records. */
  readonly fileCount: number;
  /** The metadata of the active logs, by log name. */
  readonly active: ReadonlyMap<string, LogMetadata>;
}

export interface RedoResult {
  readonly nextSequence: number;
  /** By log name, the position up to which the journal proves that data was stored. */
  readonly storedTo: ReadonlyMap<string, Omit<LogPosition, 'offset'>>;
  /** A durable block that is still needed may be lost, so every active log is suspect. */
  readonly isDamaged: boolean;
  /** Files with unreadable sectors. Unless deleted, they would count as damage at every startup. */
  readonly unreadablePaths: readonly string[];
}

type ReadableFile = Pick<FileHandle, 'read' | 'size'>;

/** The consecutive valid blocks at the start of a file: their sequences and end position. */
interface Run {
  readonly file: ReadableFile;
  readonly first: number;
  readonly last: number;
  readonly end: number;
}

/** Redoes the journal of the data directory at `path`, according to its metadata store. */
export function redoDirectoryJournal(
  path: string,
  store: LogStore,
  files: Pick<RedoOptions, 'fs' | 'handles'>,
): Promise<RedoResult> {
  const active = new Map<string, LogMetadata>();
  for (const key of store.activeKeys()) {
    const metadata = store.metadata(key);
    if (typeof metadata === 'object') active.set(logName(key), metadata);
  }
  return redoJournal({
    ...files,
    journalPath: `${path}/journal`,
    logsPath: `${path}/logs`,
    floor: store.journalFloor(),
    fileCount: store.journalFileCount(),
    active,
  });
}

/** Redoes the blocks of all journal files in sequence order. */
export async function redoJournal(options: RedoOptions): Promise<RedoResult> {
  const files: FileHandle[] = [];
  const unreadable = new Set<string>();
  try {
    const runs: Run[] = [];
    /** These ranges should hold no block that is newer than the runs. */
    const remainders: Remainder[] = [];
    for (const name of await options.fs.list(options.journalPath)) {
      if (!name.endsWith('.journal')) continue;
      const path = `${options.journalPath}/${name}`;
      const handle = await options.fs.open(path, 'read');
      files.push(handle);
      const file = endAtUnreadable(withReadAhead(handle), () => unreadable.add(path));
      const run = await readRun(file);
      if (run !== undefined && run.last >= options.floor) runs.push(run);
      else remainders.push({ file, from: run?.end ?? 0 });
    }
    runs.sort((a, b) => a.first - b.first);
    const floor = options.floor === unknownJournalFloor ? dropOlderRuns(runs) : options.floor;
    const newest = runs.at(-1);
    if (newest !== undefined) remainders.push({ file: newest.file, from: newest.end });
    const last = newest?.last ?? floor - 1;

    const isFileMissing = files.length < options.fileCount;
    const hasLostBlocks =
      isFileMissing || hasGap(runs, floor) || (await anyHasLaterBlock(remainders, last));
    const storedTo = await redoRuns(options, runs);
    // An unreadable sector may have held stored records.
    const isDamaged = hasLostBlocks || unreadable.size > 0;
    // The block after the last valid one may be torn, so its sequence is never reused (rule recover-from-checkpoint).
    const skipped = isDamaged ? sequencesSkippedAfterDamage : 1;
    return {
      nextSequence: last + 1 + skipped,
      storedTo,
      isDamaged,
      unreadablePaths: [...unreadable],
    };
  } finally {
    for (const file of files) await file.close();
  }
}

/** Most blocks are one page, and reading each by itself took most of a recovery. */
function withReadAhead(file: FileHandle): ReadableFile {
  const buffer = Buffer.allocUnsafeSlow(readAheadBytes);
  let [from, to] = [0, 0];
  let hasBadSector = false;
  const read = async (target: Uint8Array, position: number): Promise<number> => {
    if (!hasBadSector && target.length < readAheadBytes && (position < from || position >= to)) {
      const count = await file.read(buffer, position).catch(ignoreUnreadable);
      hasBadSector = count === undefined;
      [from, to] = [position, position + (count ?? 0)];
    }
    // Only a bad sector among the requested bytes may fail the read.
    if (position < from || position >= to) return file.read(target, position);
    return buffer.copy(target, 0, position - from, to - from);
  };
  return { read, size: () => file.size() };
}

const readAheadBytes = 256 * 1024;

/** Wraps a file so that an unreadable sector looks like its end. */
function endAtUnreadable(file: ReadableFile, onUnreadable: () => void): ReadableFile {
  const read = async (target: Uint8Array, position: number): Promise<number> => {
    const count = await file.read(target, position).catch(ignoreUnreadable);
    if (count === undefined) onUnreadable();
    return count ?? 0;
  };
  return { read, size: () => file.size() };
}

/**
 * Lost blocks' sequences are never reused, because fences may refer to them and stale blocks must
 * stay below the floor. After damage this many are skipped. After an ordinary crash one is, for the
 * last block, which may be torn.
 */
const sequencesSkippedAfterDamage = 2 ** 32;

/** The part of a file after its run of valid blocks. */
interface Remainder {
  readonly file: ReadableFile;
  readonly from: number;
}

/**
 * Keeps only the newest runs that have no gap between them, and returns their first sequence. They hold
 * every block that is needed. Redoing an obsolete one is harmless, since fences and checkpoints still apply.
 */
function dropOlderRuns(runs: Run[]): number {
  runs.splice(
    0,
    runs.findLastIndex((run, index) => run.first - 1 !== runs[index - 1]?.last),
  );
  return runs[0]?.first ?? 1;
}

/** Whether a needed block is missing before one that is present. */
function hasGap(runs: readonly Run[], floor: number): boolean {
  let expected = floor;
  for (const run of runs) {
    if (run.first > expected) return true;
    expected = run.last + 1;
  }
  return false;
}

async function redoRuns(
  options: RedoOptions,
  runs: readonly Run[],
): Promise<RedoResult['storedTo']> {
  const storedTo = new Map<string, Omit<LogPosition, 'offset'>>();
  const writer = new RedoWriter(options.fs, options.handles);
  const redoBlock = async (header: BlockHeader, block: Buffer): Promise<boolean> => {
    const entries = decodeBlock(block);
    if (entries === undefined) return false;
    for (const entry of entries) {
      const name = logName(entry.key);
      const metadata = options.active.get(name);
      if (metadata === undefined || isFlushed(entry, metadata.checkpointEnd)) continue;
      // Blocks below the fence predate a truncation, or belong to an earlier log of the same name.
      if (header.sequence < metadata.journalFence) continue;
      writer.add(`${options.logsPath}/${name}`, entry);
      storedTo.set(name, {
        segmentBase: entry.segmentBase,
        position: entry.position + entry.bytes,
      });
    }
    await writer.endBlock(block.length);
    return true;
  };
  for (const run of runs) await forEachBlock(run.file, run.first, redoBlock);
  await writer.write();
  return storedTo;
}

function isFlushed({ segmentBase, position, bytes }: JournalEntry, end: LogPosition): boolean {
  if (segmentBase !== end.segmentBase) return segmentBase < end.segmentBase;
  return position + bytes <= end.position;
}

async function readRun(file: ReadableFile): Promise<Run | undefined> {
  let first: BlockHeader | undefined;
  let last: BlockHeader | undefined;
  const end = await forEachBlock(file, undefined, (header, block) => {
    if (decodeBlock(block) === undefined) return Promise.resolve(false);
    first ??= header;
    last = header;
    return Promise.resolve(true);
  });
  if (first === undefined || last === undefined) return undefined;
  return { file, first: first.sequence, last: last.sequence, end };
}

/** Visits consecutive blocks until one is invalid, and returns the position where it stopped. */
async function forEachBlock(
  file: ReadableFile,
  firstSequence: number | undefined,
  visit: (header: BlockHeader, block: Buffer) => Promise<boolean>,
): Promise<number> {
  let expected = firstSequence;
  const fileBytes = await file.size();
  for (let position = 0; ;) {
    const header = await readHeaderAt(file, position);
    if (header === undefined || (expected !== undefined && header.sequence !== expected))
      return position;
    // A corrupt length must not determine the size of an allocation.
    if (position + header.bytes > fileBytes) return position;
    const block = Buffer.allocUnsafeSlow(header.bytes);
    if ((await readFully(file, block, position)) < header.bytes) return position;
    if (!(await visit(header, block))) return position;
    expected = header.sequence + 1;
    position += paddedBytes(header.bytes);
  }
}

async function readHeaderAt(
  file: ReadableFile,
  position: number,
): Promise<BlockHeader | undefined> {
  const bytes = Buffer.alloc(blockHeaderBytes);
  const count = await readFully(file, bytes, position);
  return count < blockHeaderBytes ? undefined : readBlockHeader(bytes);
}

const chunkBytes = 1024 * 1024;

/** Blocks are written one at a time, so a later valid block proves that `last + 1` was durable. */
async function anyHasLaterBlock(remainders: readonly Remainder[], last: number): Promise<boolean> {
  for (const remainder of remainders) if (await hasLaterBlock(remainder, last)) return true;
  return false;
}

async function hasLaterBlock({ file, from }: Remainder, last: number): Promise<boolean> {
  const fileBytes = await file.size();
  const chunk = Buffer.allocUnsafeSlow(chunkBytes);
  for (let start = from; ; start += chunkBytes) {
    const count = await readFully(file, chunk, start);
    for (let at = 0; at < count; at += blockAlignment) {
      const header = readBlockHeader(chunk.subarray(at, count));
      if (header === undefined || !isLaterSequence(header.sequence, last)) continue;
      if (start + at + header.bytes > fileBytes) continue;
      const block = Buffer.allocUnsafeSlow(header.bytes);
      if ((await readFully(file, block, start + at)) < header.bytes) continue;
      if (decodeBlock(block) !== undefined) return true;
    }
    if (count < chunkBytes) return false;
  }
}

/** Buffered entries keep their blocks in memory, so they are written out at this total. */
const maxBufferedBytes = 16 * 1024 * 1024;
const maxConcurrentLogs = 8;

interface Extent {
  readonly segmentBase: number;
  readonly position: number;
  readonly buffers: Uint8Array[];
  bytes: number;
}

/**
 * Writes journal entries to their segments, coalescing adjacent ones. The journal may hold a
 * million entries, each for a different file than the one before.
 */
export class RedoWriter {
  readonly #fs: FileSystem;
  readonly #handles: HandlePool;
  /** By log folder, in journal order. */
  readonly #buffered = new Map<string, Extent[]>();
  #bufferedBytes = 0;

  constructor(fs: FileSystem, handles: HandlePool) {
    this.#fs = fs;
    this.#handles = handles;
  }

  add(folder: string, { segmentBase, position, buffers, bytes }: JournalEntry): void {
    const extents = this.#buffered.getOrInsert(folder, []);
    const last = extents.at(-1);
    if (last?.segmentBase === segmentBase && last.position + last.bytes === position) {
      last.buffers.push(...buffers);
      last.bytes += bytes;
    } else {
      extents.push({ segmentBase, position, buffers: [...buffers], bytes });
    }
  }

  /** Called after the entries of a block of this size have been added. */
  async endBlock(bytes: number): Promise<void> {
    this.#bufferedBytes += bytes;
    if (this.#bufferedBytes >= maxBufferedBytes) await this.write();
  }

  /** Writes all buffered entries, without flushing. */
  async write(): Promise<void> {
    await forEachConcurrent(this.#buffered, maxConcurrentLogs, async ([folder, extents]) => {
      for (const { segmentBase, buffers, position } of extents) {
        const lease = await this.#lease(folder, segmentBase);
        await writeAll(lease.handle, buffers, position).finally(() => lease.release());
      }
    });
    this.#buffered.clear();
    this.#bufferedBytes = 0;
  }

  /** A power loss may have removed the folder. That is rare, so it is created only on failure. */
  async #lease(folder: string, segmentBase: number): Promise<HandleLease> {
    const path = `${folder}/${segmentFileName(segmentBase)}`;
    try {
      return await this.#handles.lease(path, 'create');
    } catch (error) {
      if (!(error instanceof FileSystemError && error.isMissing)) throw error;
      await this.#fs.makeDirectory(folder);
      return this.#handles.lease(path, 'create');
    }
  }
}
