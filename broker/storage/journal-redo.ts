/**
 * Redoes the flush journal after a crash, before anything else reads the segments: every entry that
 * still belongs to its log is written to its place again. Done twice it does no harm.
 *
 * Redone are the entries of logs that are marked active, above the log's fence and above its recovery
 * point: all others are in their segments, or their log was cut, deleted or made anew since.
 */
import type { FileHandle, FileSystem } from '../../proto/runtime/file-system.ts';
import type { LogRules } from './core/rules.ts';
import type { HandlePool } from './handle-pool.ts';
import {
  type BlockHeader,
  blockAlignment,
  blockHeaderBytes,
  decodeBlock,
  type JournalEntry,
  paddedBytes,
  readBlockHeader,
} from './journal-format.ts';
import { isLaterSequence } from './journal-sequence.ts';
import { logName } from './log-key.ts';
import type { LogMetadata, LogPosition } from './log-record.ts';
import { RedoWriter } from './redone-writes.ts';
import { ignoreUnreadable, readFully } from './segment-scan.ts';

/** What the redo rests on. */
export interface RedoOptions {
  readonly fs: FileSystem;
  readonly handles: HandlePool;
  readonly journalPath: string;
  readonly logsPath: string;
  readonly rules: LogRules;
  /** Blocks below it are not needed: their bytes are in the segments. */
  readonly floor: number;
  /** So many files the ring has: what is missing may have held what was stored. */
  readonly fileCount: number;
  /** By log name: the records of the logs that are marked active. */
  readonly active: ReadonlyMap<string, LogMetadata>;
}

/** What the journal held. */
export interface RedoResult {
  /** The sequence that the next block gets. */
  readonly nextSequence: number;
  /** By log name: how far its bytes are known to have been stored. */
  readonly storedTo: ReadonlyMap<string, Omit<LogPosition, 'offset'>>;
  /** A block that was needed and had been durable is unreadable: every active log is suspect. */
  readonly isDamaged: boolean;
  /** Files with places that the disk cannot read: left there they would be damage at each later start. */
  readonly unreadablePaths: readonly string[];
}

/** After a clean stop, which leaves nothing in the journal. */
export function nothingRedone(nextSequence: number): RedoResult {
  return { nextSequence, storedTo: new Map(), isDamaged: false, unreadablePaths: [] };
}

/** A journal file, as it is read here. */
type ReadFile = Pick<FileHandle, 'read' | 'size'>;

/** A run of good blocks from the start of one file. */
interface Run {
  readonly file: ReadFile;
  readonly first: number;
  readonly last: number;
  readonly end: number;
}

/** Redoes all files of the ring in the order of their sequences. */
export async function redoJournal(place: RedoOptions): Promise<RedoResult> {
  const files: FileHandle[] = [];
  const lost = new Set<string>();
  try {
    const runs: Run[] = [];
    /** Behind these places nothing should be that is younger than the runs. */
    const rests: Rest[] = [];
    for (const name of await place.fs.list(place.journalPath)) {
      if (!name.endsWith('.journal')) continue;
      const path = `${place.journalPath}/${name}`;
      const handle = await place.fs.open(path, 'read');
      files.push(handle);
      const file = endingUnreadable(handle, () => lost.add(path));
      const run = await readRun(file);
      if (run !== undefined && run.last >= place.floor) runs.push(run);
      else rests.push({ file, from: run?.end ?? 0 });
    }
    runs.sort((a, b) => a.first - b.first);
    const newest = runs.at(-1);
    if (newest !== undefined) rests.push({ file: newest.file, from: newest.end });
    const last = newest?.last ?? place.floor - 1;

    const isShort = files.length < place.fileCount;
    const hasLost = isShort || hasGap(runs, place.floor) || (await haveLaterBlock(rests, last));
    const storedTo = await redoRuns(place, runs);
    // What cannot be read may have been stored.
    const isDamaged = hasLost || lost.size > 0;
    const skipped = isDamaged ? unreadableMax : Number(place.rules.skipsTornSequence);
    return { nextSequence: last + 1 + skipped, storedTo, isDamaged, unreadablePaths: [...lost] };
  } finally {
    for (const file of files) await file.close();
  }
}

/** The file ends for its reader where the disk cannot read it. */
function endingUnreadable(file: FileHandle, onLost: () => void): ReadFile {
  const read = async (target: Uint8Array, position: number): Promise<number> => {
    const count = await file.read(target, position).catch(ignoreUnreadable);
    if (count === undefined) onLost();
    return count ?? 0;
  };
  return { read, size: () => file.size() };
}

/**
 * Sequences that may have been given to blocks which are not found here. Their numbers are not used
 * again: fences of logs may name them, and what is stale in the ring must stay below the floor. The
 * last block before a crash may be torn, and then a fence names the one behind it.
 */
const unreadableMax = 2 ** 32;

/** What lies in a file behind its good blocks. */
interface Rest {
  readonly file: ReadFile;
  readonly from: number;
}

/** A needed block is missing below one that is there. */
function hasGap(runs: readonly Run[], floor: number): boolean {
  let expected = floor;
  for (const run of runs) {
    if (run.first > expected) return true;
    expected = run.last + 1;
  }
  return false;
}

async function redoRuns(place: RedoOptions, runs: readonly Run[]): Promise<RedoResult['storedTo']> {
  const storedTo = new Map<string, Omit<LogPosition, 'offset'>>();
  const writes = new RedoWriter(place.fs, place.handles);
  const redoBlock = async (head: BlockHeader, block: Buffer): Promise<boolean> => {
    const entries = decodeBlock(block);
    if (entries === undefined) return false;
    for (const entry of entries) {
      const name = logName(entry.key);
      const record = place.active.get(name);
      if (record === undefined || isFlushed(entry, record.recoveryPoint)) continue;
      if (head.sequence < record.journalFence && place.rules.keepsFences) continue;
      writes.add(`${place.logsPath}/${name}`, entry);
      storedTo.set(name, {
        segmentBase: entry.segmentBase,
        position: entry.position + entry.bytes,
      });
    }
    await writes.endBlock(block.length);
    return true;
  };
  for (const run of runs) await eachBlock(run.file, run.first, redoBlock);
  await writes.write();
  return storedTo;
}

function isFlushed({ segmentBase, position, bytes }: JournalEntry, point: LogPosition): boolean {
  if (segmentBase !== point.segmentBase) return segmentBase < point.segmentBase;
  return position + bytes <= point.position;
}

async function readRun(file: ReadFile): Promise<Run | undefined> {
  let first: BlockHeader | undefined;
  let last: BlockHeader | undefined;
  const end = await eachBlock(file, undefined, (head, block) => {
    if (decodeBlock(block) === undefined) return Promise.resolve(false);
    first ??= head;
    last = head;
    return Promise.resolve(true);
  });
  if (first === undefined || last === undefined) return undefined;
  return { file, first: first.sequence, last: last.sequence, end };
}

/** Visits blocks of consecutive sequences while they are good; returns where the next would begin. */
async function eachBlock(
  file: ReadFile,
  firstSequence: number | undefined,
  visit: (head: BlockHeader, block: Buffer) => Promise<boolean>,
): Promise<number> {
  let expected = firstSequence;
  const fileBytes = await file.size();
  for (let position = 0; ; ) {
    const head = await readHeadAt(file, position);
    if (head === undefined || (expected !== undefined && head.sequence !== expected))
      return position;
    // What a damaged head says of its length must not decide how much memory is taken.
    if (position + head.bytes > fileBytes) return position;
    const block = Buffer.allocUnsafeSlow(head.bytes);
    if ((await readFully(file, block, position)) < head.bytes) return position;
    if (!(await visit(head, block))) return position;
    expected = head.sequence + 1;
    position += paddedBytes(head.bytes);
  }
}

async function readHeadAt(file: ReadFile, position: number): Promise<BlockHeader | undefined> {
  const bytes = Buffer.alloc(blockHeaderBytes);
  const count = await readFully(file, bytes, position);
  return count < blockHeaderBytes ? undefined : readBlockHeader(bytes);
}

const pieceBytes = 1024 * 1024;

/** Blocks are written one at a time: a later one that is good proves that the one behind `last` was durable. */
async function haveLaterBlock(rests: readonly Rest[], last: number): Promise<boolean> {
  for (const rest of rests) if (await hasLaterBlock(rest, last)) return true;
  return false;
}

async function hasLaterBlock({ file, from }: Rest, last: number): Promise<boolean> {
  const fileBytes = await file.size();
  const chunk = Buffer.allocUnsafeSlow(pieceBytes);
  for (let start = from; ; start += pieceBytes) {
    const count = await readFully(file, chunk, start);
    for (let at = 0; at < count; at += blockAlignment) {
      const head = readBlockHeader(chunk.subarray(at, count));
      if (head === undefined || !isLaterSequence(head.sequence, last)) continue;
      if (start + at + head.bytes > fileBytes) continue;
      const block = Buffer.allocUnsafeSlow(head.bytes);
      if ((await readFully(file, block, start + at)) < head.bytes) continue;
      if (decodeBlock(block) !== undefined) return true;
    }
    if (count < pieceBytes) return false;
  }
}
