/** Names, lists, trims and copies the files in a log's folder. */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { diskBlockBytes } from '../core/damaged-ranges.ts';
import {
  type FileHandle,
  type FileSystem,
  FileSystemError,
  writeAll,
} from '../disk/file-system.ts';
import { createDirectoryDurably } from '../flush/directory-sync.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { HandlePool } from './handle-pool.ts';
import { ignoreUnreadable, readFully } from './segment-scan.ts';

/**
 * Each stat takes an event-loop tick, so a long log needs concurrency. Short logs use none, because
 * many load at once and commits need the thread pool too.
 */
const filesPerStatWorker = 64;
const maxConcurrentStats = 32;

export interface SegmentFile {
  readonly baseOffset: Offset;
  readonly path: string;
  readonly bytes: number;
  /** See `LogStore.markOldCopies`. */
  readonly isOldCopy?: boolean;
}

/**
 * Compaction output that replaces the segments from `baseOffset` to `endOffset`. A `.cleaned` file
 * is still being written, as are the `.copied` files of a repair, until the first becomes `.commit`.
 * A `.swap` file is complete and supersedes those segments.
 */
export interface SwapFile {
  readonly kind: 'cleaned' | 'copied' | 'commit' | 'swap';
  readonly baseOffset: Offset;
  /** Exclusive. */
  readonly endOffset: Offset;
}

export function segmentFileName(baseOffset: number): string {
  return `${padOffset(baseOffset)}.log`;
}

/** Returns the base offset, or undefined if the name is not a segment's. */
export function parseSegmentFileName(name: string): Offset | undefined {
  if (!/^[0-9]{20}\.log$/.test(name)) return undefined;
  const base = Number(name.slice(0, 20));
  return Number.isSafeInteger(base) ? offset(base) : undefined;
}

export function swapFileName({ kind, baseOffset, endOffset }: SwapFile): string {
  return `${padOffset(baseOffset)}-${padOffset(endOffset)}.${kind}`;
}

export function parseSwapFileName(name: string): SwapFile | undefined {
  const match = /^([0-9]{20})-([0-9]{20})\.(cleaned|copied|commit|swap)$/.exec(name);
  const [base, end] = [Number(match?.[1]), Number(match?.[2])];
  if (match === null || !Number.isSafeInteger(base) || !Number.isSafeInteger(end)) return undefined;
  const kind = match[3] as SwapFile['kind'];
  return { kind, baseOffset: offset(base), endOffset: offset(end) };
}

/** Zero-padded, so that file names sort by offset. */
function padOffset(value: number): string {
  return String(value).padStart(20, '0');
}

/** Lists a folder, treating a missing one as empty. */
export function listFolder(fs: FileSystem, folder: string): Promise<string[]> {
  return fs.list(folder).catch((error: unknown) => {
    if (error instanceof FileSystemError && error.isMissing) return [];
    throw error;
  });
}

/**
 * Lists the segment files, oldest first, with `.swap` files in place of the segments they
 * supersede. Pass `listed` to reuse a directory listing.
 */
export async function listSegmentFiles(
  fs: FileSystem,
  folder: string,
  listed?: readonly string[],
): Promise<SegmentFile[]> {
  const names = listed ?? (await listFolder(fs, folder));
  const swaps = names.flatMap((name) => {
    const swap = parseSwapFileName(name);
    return swap?.kind === 'swap' ? [{ ...swap, name }] : [];
  });
  const found = names.flatMap((name) => {
    const base = parseSegmentFileName(name);
    if (base === undefined) return [];
    const isReplaced = swaps.some((swap) => base >= swap.baseOffset && base < swap.endOffset);
    return isReplaced ? [] : [{ name, baseOffset: base }];
  });
  const files: SegmentFile[] = [];
  const concurrency = Math.min(maxConcurrentStats, Math.ceil(names.length / filesPerStatWorker));
  await forEachConcurrent([...found, ...swaps], concurrency, async ({ name, baseOffset }) => {
    const path = `${folder}/${name}`;
    files.push({ baseOffset, path, bytes: (await fs.stat(path))?.bytes ?? 0 });
  });
  return files.sort((a, b) => a.baseOffset - b.baseOffset);
}

/** Whether the files end before `point`, meaning that flushed data is missing. */
export function endsBefore(files: readonly SegmentFile[], point: LogPosition): boolean {
  const last = files.at(-1);
  if (last === undefined || last.baseOffset < point.segmentBase) return point.position > 0;
  return last.baseOffset === point.segmentBase && last.bytes < point.position;
}

/** The part of a log to keep. */
export interface LogBounds {
  /** Segments that lie entirely below this offset are deleted. */
  readonly removeTo: Offset;
  readonly end: LogPosition;
}

/** A log's folder and the means to access its files. */
export interface LogFolder {
  readonly fs: FileSystem;
  readonly handles: HandlePool;
  readonly folder: string;
}

/**
 * Durably trims the files to `bounds` and returns those that remain. Idempotent, so it can be
 * repeated after a crash. Segments past the end are deleted newest first, so that a crash never
 * leaves a gap. Pass `listed` to reuse a listing.
 */
export async function trimFiles(
  log: LogFolder,
  bounds: LogBounds,
  listed?: SegmentFile[],
): Promise<SegmentFile[]> {
  const { fs, handles, folder } = log;
  const files = listed ?? (await listSegmentFiles(fs, folder));
  let hasRemoved = false;
  let hasTruncated = false;
  const remove = async (file: SegmentFile): Promise<void> => {
    await handles.remove(file.path);
    hasRemoved = true;
  };
  for (const file of files.toReversed()) {
    if (file.baseOffset > bounds.end.segmentBase) await remove(file);
    else if (file.baseOffset === bounds.end.segmentBase && file.bytes > bounds.end.position) {
      await truncateFile(handles, file.path, bounds.end.position);
      hasTruncated = true;
    }
  }
  for (const [at, file] of files.entries()) {
    const endOffset = files[at + 1]?.baseOffset ?? bounds.end.offset;
    const isBelowEnd = file.baseOffset < bounds.end.segmentBase;
    if (isBelowEnd && Math.min(endOffset, bounds.end.segmentBase) <= bounds.removeTo) {
      await remove(file);
    }
  }
  if (hasRemoved) await fs.syncDirectory(folder);
  return hasRemoved || hasTruncated ? listSegmentFiles(fs, folder) : files;
}

async function truncateFile(handles: HandlePool, path: string, bytes: number): Promise<void> {
  const lease = await handles.lease(path, 'write');
  try {
    await lease.handle.truncate(bytes);
    await lease.handle.sync();
  } finally {
    lease.release();
  }
}

/**
 * Durably copies everything from `end` on into `kept.keptPath`, so that an operator can recover it
 * after a truncation. Returns the paths of the copies.
 */
export async function keepCopyFrom(
  log: LogFolder,
  end: LogPosition,
  kept: { readonly keptPath: string; readonly name: string },
): Promise<string[]> {
  const { fs, handles, folder } = log;
  await createDirectoryDurably(fs, kept.keptPath);
  const paths: string[] = [];
  try {
    for (const file of await listSegmentFiles(fs, folder)) {
      if (file.baseOffset < end.segmentBase) continue;
      const from = file.baseOffset === end.segmentBase ? end.position : 0;
      if (file.bytes <= from) continue;
      const path = `${kept.keptPath}/${kept.name}-${file.baseOffset}-${from}.bytes`;
      paths.push(path);
      await copySegmentFrom(fs, handles, { source: file, from, path });
    }
  } catch (error) {
    // Each retry makes new copies, so partial ones would use up the remaining disk space.
    for (const path of paths) await fs.remove(path).catch(() => undefined);
    throw error;
  }
  await fs.syncDirectory(kept.keptPath);
  return paths;
}

const copyChunkBytes = 1024 * 1024;

/** Copies a file from a byte position on and syncs the copy. Unreadable blocks become zeros. */
async function copySegmentFrom(
  fs: FileSystem,
  handles: HandlePool,
  copy: { readonly source: SegmentFile; readonly from: number; readonly path: string },
): Promise<void> {
  const lease = await handles.lease(copy.source.path, 'write');
  let target: FileHandle | undefined;
  try {
    target = await fs.open(copy.path, 'create');
    let chunk = Buffer.allocUnsafeSlow(copyChunkBytes);
    for (let at = copy.from; at < copy.source.bytes;) {
      const count = await readFully(lease.handle, chunk, at).catch(ignoreUnreadable);
      if (count === 0) break;
      if (count !== undefined) {
        await writeAll(target, [chunk.subarray(0, count)], at - copy.from);
        at += count;
      } else if (chunk.length > diskBlockBytes) chunk = chunk.subarray(0, diskBlockBytes);
      else at += diskBlockBytes;
    }
    await target.sync();
  } finally {
    lease.release();
    await target?.close();
  }
}
