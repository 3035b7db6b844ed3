/**
 * Corrupts files on a MemoryDisk, as bit rot, lost writes or a restored backup would. Both the
 * visible and the durable content change, whether or not a process is running.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import type { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';

/** Inverts one bit. */
export function flipBit(disk: MemoryDisk, path: string, bit: number): void {
  const content = disk.file(path).content();
  const byte = Math.floor(bit / 8);
  invariant(byte < content.length, `the file has a bit ${bit}`);
  content[byte] = (content[byte] ?? 0) ^ (1 << (bit % 8));
  disk.replaceContent(path, content);
}

export function truncateFile(disk: MemoryDisk, path: string, bytes: number): void {
  disk.replaceContent(path, disk.file(path).content().subarray(0, bytes));
}

/** Zeros the bytes from `from` up to `to`, exclusive. */
export function zeroRange(disk: MemoryDisk, path: string, from: number, to: number): void {
  disk.replaceContent(path, disk.file(path).content().fill(0, from, to));
}

/** Saves a range and returns a function that restores it, to simulate a lost write. */
export function rememberRange(
  disk: MemoryDisk,
  path: string,
  from: number,
  to: number,
): () => void {
  const old = disk.file(path).content().subarray(from, to);
  return () => {
    const content = disk.file(path).content();
    content.set(old.subarray(0, Math.max(0, content.length - from)), from);
    disk.replaceContent(path, content);
  };
}
