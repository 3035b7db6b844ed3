/** Damage to the end of a log that recovery cannot distinguish from an interrupted write. */

import { findNode } from '../../../tools/testing/virtual/directory-tree.ts';
import type { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import { flipBit, truncateFile } from '../../support/runtime/disk-damage.ts';

export const tailDamageKinds = ['flipped bit', 'missing batch', 'missing segment'] as const;
export type TailDamage = (typeof tailDamageKinds)[number];

/** Damages the newest segment of every log on the disk of a stopped node. */
export function damageLogTails(disk: MemoryDisk, kind: TailDamage): void {
  const logs = findNode(disk.tree.root, '/data/logs');
  if (logs?.kind !== 'directory') return;
  for (const [folder, directory] of logs.entries) {
    if (directory.kind !== 'directory') continue;
    const name = [...directory.entries.keys()].sort().findLast((file) => /^\d+\.log$/.test(file));
    if (name === undefined) continue;
    const path = `/data/logs/${folder}/${name}`;
    const content = Buffer.from(disk.file(path).content());
    if (content.length === 0) continue;
    if (kind === 'flipped bit') flipBit(disk, path, 8 * (content.length - 1));
    else if (kind === 'missing batch') truncateFile(disk, path, lastBatchPosition(content));
    else {
      truncateFile(disk, path, 0);
      disk.tree.unlink({ directory, name }, disk.file(path));
      disk.tree.sync(directory);
    }
  }
}

/** A batch starts with its 8-byte base offset and the 4-byte length of the rest. */
function lastBatchPosition(segment: Buffer): number {
  let last = 0;
  for (let at = 0; at + 12 <= segment.length; at += 12 + segment.readUInt32BE(at + 8)) last = at;
  return last;
}
