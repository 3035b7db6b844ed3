/**
 * Atomically replaces sealed segments with one compacted file that spans the same offsets.
 *
 * A single segment is replaced by a rename. Several take three steps, each followed by a sync of
 * the folder:
 * 1. Rename the flushed `.cleaned` file to `.swap`. This is the commit point.
 * 2. Delete all old segments but the first.
 * 3. Rename the `.swap` file over the first.
 *
 * A crash before the commit point leaves the old segments. After it, `finishSwaps` completes the
 * swap.
 *
 * A repair can install several `.copied` files at once, all named with the end offset of the last. The commit
 * point is the rename of the first to `.commit`. All are then renamed to `.swap`, the `.commit` file last, and
 * swapped in oldest first.
 */
import { FileSystemError } from '../disk/file-system.ts';
import {
  type LogFolder,
  listFolder,
  listSegmentFiles,
  parseSegmentFileName,
  parseSwapFileName,
  type SegmentFile,
  type SwapFile,
  segmentFileName,
  swapFileName,
} from './segment-files.ts';

/** Installs a flushed `.cleaned` file in place of the `replaced` segments that it spans. */
export async function swapIn(log: LogFolder, file: SwapFile, replaced: number): Promise<void> {
  const { fs, folder } = log;
  const cleaned = `${folder}/${swapFileName(file)}`;
  const swap: SwapFile = { ...file, kind: 'swap' };
  try {
    if (replaced === 1) return await renameToSegment(log, cleaned, file);
    await fs.rename(cleaned, `${folder}/${swapFileName(swap)}`);
  } catch (error) {
    if (error instanceof FileSystemError && failedBeforeSwap(error))
      await fs.remove(cleaned).catch(() => undefined);
    throw error;
  }
  await finishSwap(log, swap);
}

/** Whether the error is harmless: the disk is healthy and no segment was changed (rule failed-flush-is-fatal). */
export function failedBeforeSwap({ errno, operation, path }: FileSystemError): boolean {
  if (errno === 'EIO' || errno === 'EROFS') return false;
  return operation === 'open' || (operation === 'rename' && path.endsWith('.cleaned'));
}

/** Completes or discards interrupted swaps and lists the segments. The log must not be loaded. */
export async function finishSwaps(log: LogFolder): Promise<SegmentFile[]> {
  const { fs, folder } = log;
  let names = await listFolder(fs, folder);
  if (names.some((name) => name.endsWith('.commit'))) {
    await finishCopies(log);
    names = await listFolder(fs, folder);
  }
  const files = swapFiles(names);
  for (const file of files)
    await (file.kind === 'swap'
      ? finishSwap(log, file)
      : fs.remove(`${folder}/${swapFileName(file)}`));
  return listSegmentFiles(fs, folder, files.length === 0 ? names : undefined);
}

/** Installs all `.copied` files, which must be durable. The first has this span. */
export async function swapInCopies(log: LogFolder, span: Omit<SwapFile, 'kind'>): Promise<void> {
  await renameSwap(log, { ...span, kind: 'copied' }, 'commit');
  await finishCopies(log);
}

/** Deletes the files of a replacement that was not committed. */
export async function removeCopies({ fs, folder }: LogFolder): Promise<void> {
  const files = swapFiles(await listFolder(fs, folder));
  if (files.some(({ kind }) => kind === 'commit')) return;
  for (const file of files)
    if (file.kind === 'copied') await fs.remove(`${folder}/${swapFileName(file)}`);
}

async function finishCopies(log: LogFolder): Promise<void> {
  const { fs, folder } = log;
  const files = swapFiles(await fs.list(folder)).filter(({ kind }) => kind !== 'cleaned');
  for (const kind of ['copied', 'commit']) {
    await fs.syncDirectory(folder);
    for (const file of files) if (file.kind === kind) await renameSwap(log, file, 'swap');
  }
  for (const file of files) await finishSwap(log, { ...file, kind: 'swap' });
}

function renameSwap(
  { fs, folder }: LogFolder,
  file: SwapFile,
  kind: SwapFile['kind'],
): Promise<void> {
  return fs.rename(
    `${folder}/${swapFileName(file)}`,
    `${folder}/${swapFileName({ ...file, kind })}`,
  );
}

/** Oldest first. */
function swapFiles(names: readonly string[]): SwapFile[] {
  return names
    .flatMap((name) => parseSwapFileName(name) ?? [])
    .sort((a, b) => a.baseOffset - b.baseOffset);
}

async function finishSwap(log: LogFolder, swap: SwapFile): Promise<void> {
  const { fs, handles, folder } = log;
  // The process that renamed the file may have died before syncing the folder.
  await fs.syncDirectory(folder);
  for (const name of await fs.list(folder)) {
    const base = parseSegmentFileName(name);
    if (base === undefined || base <= swap.baseOffset || base >= swap.endOffset) continue;
    await handles.remove(`${folder}/${name}`);
  }
  await fs.syncDirectory(folder);
  await renameToSegment(log, `${folder}/${swapFileName(swap)}`, swap);
}

async function renameToSegment(log: LogFolder, from: string, file: SwapFile): Promise<void> {
  const { fs, handles, folder } = log;
  const path = `${folder}/${segmentFileName(file.baseOffset)}`;
  // Readers that hold the old file finish with it. Later ones open the new file.
  await handles.invalidate(path);
  await fs.rename(from, path);
  await handles.invalidate(path);
  await handles.invalidate(from);
  await fs.syncDirectory(folder);
}
