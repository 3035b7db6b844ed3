/** What a log's folder holds, before anything of it is opened. */
import type { Offset } from '../../proto/model/offset.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { type FileSystem, FileSystemError } from '../../proto/runtime/file-system.ts';
import { parseSwapFileName } from './cleaner/swap-names.ts';
import { parseSegmentFileName } from './segment.ts';

/**
 * Each size waits for a turn of the event loop, so thousands in a row take seconds on a busy node. Short logs ask
 * for one at a time: many of them wake together, and the threads for files are needed for commits too.
 */
const statsInARow = 64;
const statsAtOnceMax = 32;

/** A segment file as it lies in the folder. */
export interface SegmentFile {
  readonly baseOffset: Offset;
  readonly path: string;
  readonly bytes: number;
}

/** All names in the folder of a log; none if that is not there yet. */
export function listFolder(fs: FileSystem, folder: string): Promise<string[]> {
  return fs.list(folder).catch((error: unknown) => {
    if (error instanceof FileSystemError && error.isMissing) return [];
    throw error;
  });
}

/**
 * The segment files of a folder, oldest first. A swap that was not finished counts in the place of what it
 * replaces. Whoever has just `listed` the names saves it that.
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
  const atOnce = Math.min(statsAtOnceMax, Math.ceil(names.length / statsInARow));
  await forEachConcurrent([...found, ...swaps], atOnce, async ({ name, baseOffset }) => {
    const path = `${folder}/${name}`;
    files.push({ baseOffset, path, bytes: (await fs.stat(path))?.bytes ?? 0 });
  });
  return files.sort((one, other) => one.baseOffset - other.baseOffset);
}
