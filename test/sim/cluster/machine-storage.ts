/** Copies a node's persistent storage, like a virtual machine snapshot. */

import {
  type MemoryDirectory,
  makeDirectory,
} from '../../../tools/testing/virtual/directory-tree.ts';
import { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import { MemoryFile } from '../../../tools/testing/virtual/memory-file.ts';
import type { MachineStorage } from '../../../tools/testing/virtual/virtual-node.ts';

/** Copies the storage of a stopped node. */
export function copyStorage({ disk, storage }: MachineStorage): MachineStorage {
  return { disk: copyDisk(disk), storage: storage.copy() };
}

function copyDisk({ tree }: MemoryDisk): MemoryDisk {
  const copy = new MemoryDisk();
  copyDirectory(tree.root, copy.tree.root);
  for (const file of copy.tree.syncedFiles()) copy.usedBytes += file.size;
  return copy;
}

function copyDirectory(from: MemoryDirectory, to: MemoryDirectory): void {
  to.modifiedMs = from.modifiedMs;
  for (const [name, node] of from.entries) {
    const copy = node.kind === 'file' ? new MemoryFile() : makeDirectory();
    if (node.kind === 'file' && copy.kind === 'file') {
      copy.replace(node.content());
      copy.modifiedMs = node.modifiedMs;
    } else if (node.kind === 'directory' && copy.kind === 'directory') copyDirectory(node, copy);
    to.entries.set(name, copy);
    to.synced.set(name, copy);
  }
}
