/**
 * Exchanges sealed segments of a log for one file that holds the same offsets.
 *
 * One segment for one: a rename over it is the switch. Several for one:
 * 1. the new file is flushed, gets its `.swap` name, and the folder is flushed: from here on it counts;
 * 2. the segments behind the first go, and the folder is flushed;
 * 3. the new file is renamed over the first, and the folder is flushed.
 * A crash before 1 is done leaves the old files, one behind it is finished by `finishSwaps`: at no
 * time do some of the old files count beside the new one.
 */
import { type FileSystem, FileSystemError } from '../../../proto/runtime/file-system.ts';
import type { HandlePool } from '../handle-pool.ts';
import { parseSegmentFileName, segmentFileName } from '../segment.ts';
import { listFolder, listSegmentFiles, type SegmentFile } from '../segment-files.ts';
import { parseSwapFileName, type SwapFile, swapFileName } from './swap-names.ts';

/** Where the files lie. */
export interface SwapPlace {
  readonly fs: FileSystem;
  readonly handles: HandlePool;
  readonly folder: string;
}

/** Puts a flushed `.cleaned` file in the place of the segments between its offsets. */
export async function swapIn(place: SwapPlace, file: SwapFile, replaced: number): Promise<void> {
  const { fs, folder } = place;
  const cleaned = `${folder}/${swapFileName(file)}`;
  const swap: SwapFile = { ...file, kind: 'swap' };
  try {
    if (replaced === 1) return await moveIn(place, cleaned, file);
    await fs.rename(cleaned, `${folder}/${swapFileName(swap)}`);
  } catch (error) {
    if (error instanceof FileSystemError && failedBeforeSwap(error))
      await fs.remove(cleaned).catch(() => undefined);
    throw error;
  }
  await finishSwap(place, swap);
}

/** A sound disk would not open a file, or let a `.cleaned` one count: the segments are as they were (rule B5.2). */
export function failedBeforeSwap({ errno, operation, path }: FileSystemError): boolean {
  if (errno === 'EIO' || errno === 'EROFS') return false;
  return operation === 'open' || (operation === 'rename' && path.endsWith('.cleaned'));
}

/** Finishes or removes what a crash left of a pass, and resolves to the segments. Nothing of the log is open yet. */
export async function finishSwaps(place: SwapPlace): Promise<SegmentFile[]> {
  const { fs, folder } = place;
  const names = await listFolder(fs, folder);
  let isAsListed = true;
  for (const name of names) {
    const file = parseSwapFileName(name);
    if (file === undefined) continue;
    isAsListed = false;
    await (file.kind === 'swap' ? finishSwap(place, file) : fs.remove(`${folder}/${name}`));
  }
  return listSegmentFiles(fs, folder, isAsListed ? names : undefined);
}

async function finishSwap(place: SwapPlace, swap: SwapFile): Promise<void> {
  const { fs, handles, folder } = place;
  // Here, since the process that gave the file its name may have died before it flushed that.
  await fs.syncDirectory(folder);
  for (const name of await fs.list(folder)) {
    const base = parseSegmentFileName(name);
    if (base === undefined || base <= swap.baseOffset || base >= swap.endOffset) continue;
    await handles.remove(`${folder}/${name}`);
  }
  await fs.syncDirectory(folder);
  await moveIn(place, `${folder}/${swapFileName(swap)}`, swap);
}

async function moveIn(place: SwapPlace, from: string, file: SwapFile): Promise<void> {
  const { fs, handles, folder } = place;
  const path = `${folder}/${segmentFileName(file.baseOffset)}`;
  // Whoever has the old file open reads it to its end; the next one opens what is there then.
  await handles.invalidate(path);
  await fs.rename(from, path);
  await handles.invalidate(path);
  await handles.invalidate(from);
  await fs.syncDirectory(folder);
}
