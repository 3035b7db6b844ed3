/** The ways in which a disk damages a file. */

import type { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { flipBit, truncateFile } from '../../support/runtime/disk-damage.ts';
import { choose } from '../world.ts';
import { contentOf, deleteFile, overwrite } from './log-files.ts';

export interface FaultTarget {
  readonly disk: MemoryDisk;
  /** A file that is not empty. */
  readonly path: string;
  /** What the file held at some earlier time. Empty if it did not exist. */
  readonly earlier: Buffer;
  /** The files from which a misplaced block may come. */
  readonly others: readonly string[];
  readonly random: SeededRandom;
}

function pickBlock({ disk, path, random }: FaultTarget): { position: number; bytes: number } {
  const bytes = choose(random, [512, 4_096]);
  return { position: bytes * random.below(Math.ceil(disk.file(path).size / bytes)), bytes };
}

export const fileFaults = {
  'flipped bit': ({ disk, path, random }) =>
    flipBit(disk, path, random.below(8 * disk.file(path).size)),
  'zeroed block': (target) => {
    const { position, bytes } = pickBlock(target);
    overwrite(target.disk, target.path, position, Buffer.alloc(bytes));
  },
  'stale block': (target) => {
    const { position, bytes } = pickBlock(target);
    const block = Buffer.alloc(bytes);
    target.earlier.subarray(position).copy(block);
    overwrite(target.disk, target.path, position, block);
  },
  'misplaced block': (target) => {
    const { disk, random } = target;
    const { position, bytes } = pickBlock(target);
    const source = contentOf(disk, choose(random, target.others));
    const from = bytes * random.below(Math.max(1, Math.ceil(source.length / bytes)));
    const block = Buffer.alloc(bytes);
    source.subarray(from).copy(block);
    overwrite(disk, target.path, position, block);
  },
  'shortened file': ({ disk, path, random }) =>
    truncateFile(disk, path, random.below(disk.file(path).size)),
  'deleted file': ({ disk, path }) => deleteFile(disk, path),
  'old copy of a file': ({ disk, path, earlier }) => disk.replaceContent(path, earlier),
} as const satisfies Record<string, (target: FaultTarget) => void>;

export type FileFault = keyof typeof fileFaults;

export const fileFaultKinds = Object.keys(fileFaults) as readonly FileFault[];
