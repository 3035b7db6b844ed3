/**
 * Changes to the files of a log as a whole. Each is idempotent: what a crash left half done is done
 * again from the record in the `meta` store, which says where the log begins and ends.
 */
import type { Offset } from '../../proto/model/offset.ts';
import { type FileHandle, type FileSystem, writeAll } from '../../proto/runtime/file-system.ts';
import type { HandlePool } from './handle-pool.ts';
import { createDirectoryDurably } from './log-folders.ts';
import type { LogPosition } from './log-record.ts';
import { listSegmentFiles, type SegmentFile } from './segment-files.ts';
import { ignoreUnreadable, readFully } from './segment-scan.ts';

/** Which files of a log stay. */
export interface LogBounds {
  /** Segments wholly below it go. */
  readonly removeTo: Offset;
  readonly end: LogPosition;
}

/** What these functions need of their directory. */
export interface LogFolder {
  readonly fs: FileSystem;
  readonly handles: HandlePool;
  readonly folder: string;
}

/**
 * Makes the files agree with the bounds: what lies behind the end goes, newest first, so that a
 * crash on the way leaves an unbroken log; then segments wholly below the start. Durable once it
 * resolves, to the files that are left. Whoever has just `listed` them saves it that.
 */
export async function trimFiles(
  place: LogFolder,
  bounds: LogBounds,
  listed?: SegmentFile[],
): Promise<SegmentFile[]> {
  const { fs, handles, folder } = place;
  const files = listed ?? (await listSegmentFiles(fs, folder));
  let hasRemoved = false;
  let hasCut = false;
  const remove = async (file: SegmentFile): Promise<void> => {
    await handles.remove(file.path);
    hasRemoved = true;
  };
  for (const file of files.toReversed()) {
    if (file.baseOffset > bounds.end.segmentBase) await remove(file);
    else if (file.baseOffset === bounds.end.segmentBase && file.bytes > bounds.end.position) {
      await cutFile(handles, file.path, bounds.end.position);
      hasCut = true;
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
  return hasRemoved || hasCut ? listSegmentFiles(fs, folder) : files;
}

/** Cuts a file durably. */
async function cutFile(handles: HandlePool, path: string, bytes: number): Promise<void> {
  const lease = await handles.lease(path, 'write');
  try {
    await lease.handle.truncate(bytes);
    await lease.handle.sync();
  } finally {
    lease.release();
  }
}

/** Where bytes that are about to be cut are kept, and under which name. */
export interface KeptPlace {
  readonly keptPath: string;
  readonly name: string;
}

/**
 * Copies everything behind a place into files of its own, for repair or for an operator. Durable
 * once it resolves; the paths of the copies are returned.
 */
export async function keepCopyFrom(
  place: LogFolder,
  end: LogPosition,
  kept: KeptPlace,
): Promise<string[]> {
  const { fs, handles, folder } = place;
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
    // Each further try makes copies of its own, and on a full disk these would take what room there is.
    for (const path of paths) await fs.remove(path).catch(() => undefined);
    throw error;
  }
  await fs.syncDirectory(kept.keptPath);
  return paths;
}

const copyBytes = 1024 * 1024;
/** What a disk loses at a time. */
const blockBytes = 4096;

/** Copies a file from a position on, durably. What the disk cannot read is left out: zeros take its place. */
export async function copySegmentFrom(
  fs: FileSystem,
  handles: HandlePool,
  copy: { readonly source: SegmentFile; readonly from: number; readonly path: string },
): Promise<void> {
  const lease = await handles.lease(copy.source.path, 'write');
  let target: FileHandle | undefined;
  try {
    target = await fs.open(copy.path, 'create');
    let chunk = Buffer.allocUnsafeSlow(copyBytes);
    for (let at = copy.from; at < copy.source.bytes; ) {
      const count = await readFully(lease.handle, chunk, at).catch(ignoreUnreadable);
      if (count === 0) break;
      if (count !== undefined) {
        await writeAll(target, [chunk.subarray(0, count)], at - copy.from);
        at += count;
      } else if (chunk.length > blockBytes) chunk = chunk.subarray(0, blockBytes);
      else at += blockBytes;
    }
    await target.sync();
  } finally {
    lease.release();
    await target?.close();
  }
}
