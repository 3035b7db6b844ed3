/** What a log's folder holds, before anything of it is opened. */
import type { Offset } from '../../proto/model/offset.ts';
import type { FileSystem } from '../../proto/ports/file-system.ts';
import { parseSwapFileName } from './compaction/swap-names.ts';
import { parseSegmentFileName } from './segment.ts';

/** A segment file as it lies in the folder. */
export interface SegmentFile {
  readonly baseOffset: Offset;
  readonly path: string;
  readonly bytes: number;
}

/**
 * The segment files of a folder, oldest first; none if the folder is not there yet. A swap that was
 * not finished counts in the place of what it replaces.
 */
export async function listSegmentFiles(fs: FileSystem, folder: string): Promise<SegmentFile[]> {
  if ((await fs.stat(folder)) === undefined) return [];
  const names = await fs.list(folder);
  const swaps = names.flatMap((name) => {
    const swap = parseSwapFileName(name);
    return swap?.kind === 'swap' ? [{ ...swap, name }] : [];
  });
  const files: SegmentFile[] = [];
  const add = async (name: string, baseOffset: Offset): Promise<void> => {
    const path = `${folder}/${name}`;
    files.push({ baseOffset, path, bytes: (await fs.stat(path))?.bytes ?? 0 });
  };
  for (const name of names) {
    const base = parseSegmentFileName(name);
    if (base === undefined) continue;
    const isReplaced = swaps.some((swap) => base >= swap.baseOffset && base < swap.endOffset);
    if (!isReplaced) await add(name, base);
  }
  for (const swap of swaps) await add(swap.name, swap.baseOffset);
  return files.sort((one, other) => one.baseOffset - other.baseOffset);
}
