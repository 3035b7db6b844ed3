/** Inspects the segment files on a simulated node's disk, without the help of the node. */
import { type BatchHeader, nextBatch } from '../../../proto/records/batch-header.ts';
import { findNode } from '../../../tools/testing/virtual/directory-tree.ts';
import type { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';

export interface StoredBatch {
  readonly path: string;
  /** `at` is the position in the file. */
  readonly header: BatchHeader;
  readonly bytes: Buffer;
}

/** The paths of the files in a folder, in order. */
export function filesIn(disk: MemoryDisk, folder: string, pattern = /^\d+\.log$/): string[] {
  const directory = findNode(disk.tree.root, folder);
  const entries = directory?.kind === 'directory' ? [...directory.entries] : [];
  return entries
    .flatMap(([name, { kind }]) => (kind === 'file' && pattern.test(name) ? [name] : []))
    .sort()
    .map((name) => `${folder}/${name}`);
}

/** The paths of the folders in a folder. */
export function foldersIn(disk: MemoryDisk, folder: string): string[] {
  const directory = findNode(disk.tree.root, folder);
  const entries = directory?.kind === 'directory' ? [...directory.entries] : [];
  return entries.flatMap(([name, { kind }]) => (kind === 'directory' ? [`${folder}/${name}`] : []));
}

/** Empty if the file is missing. */
export function contentOf(disk: MemoryDisk, path: string): Buffer {
  const file = findNode(disk.tree.root, path);
  return Buffer.from(file?.kind === 'file' ? file.content() : []);
}

/** The batches of each segment, up to its first invalid one. */
export function storedBatches(disk: MemoryDisk, folder: string): StoredBatch[] {
  return filesIn(disk, folder).flatMap((path) => {
    const content = contentOf(disk, path);
    const batches: StoredBatch[] = [];
    for (let header = nextBatch(content, 0); header.kind === 'batch';) {
      const end = header.at + header.byteLength;
      batches.push({ path, header, bytes: content.subarray(header.at, end) });
      header = nextBatch(content, end);
    }
    return batches;
  });
}

/** Durably deletes a file. A process that has it open keeps its content. */
export function deleteFile(disk: MemoryDisk, path: string): void {
  const slash = path.lastIndexOf('/');
  const directory = findNode(disk.tree.root, path.slice(0, slash));
  if (directory?.kind !== 'directory') throw new Error(`${path} has no folder`);
  disk.usedBytes -= disk.file(path).size;
  disk.tree.unlink({ directory, name: path.slice(slash + 1) }, disk.file(path));
  disk.tree.sync(directory);
}

/** Overwrites part of a file, without changing its size. */
export function overwrite(disk: MemoryDisk, path: string, position: number, bytes: Buffer): void {
  const content = contentOf(disk, path);
  bytes.copy(content, position);
  disk.replaceContent(path, content);
}
