import { expect, test } from 'vitest';
import { contentOf, put } from '../../proto/runtime/file-system.conformance.ts';
import { flipBit, rememberRange, truncateFile, zeroRange } from './disk-damage.ts';
import { MemoryDisk } from './memory-disk.ts';
import { SeededRandom } from './seeded-random.ts';

test('damage is seen by open handles and survives a power loss', async () => {
  const disk = new MemoryDisk();
  const fs = disk.mount();
  await put(fs, '/a', 'abcdefgh');
  await fs.syncDirectory('/');
  const restore = rememberRange(disk, '/a', 2, 4);
  flipBit(disk, '/a', 0);
  expect(await contentOf(fs, '/a')).toBe('`bcdefgh');
  zeroRange(disk, '/a', 1, 3);
  truncateFile(disk, '/a', 5);
  expect(await contentOf(fs, '/a')).toBe('`\0\0de');
  restore();
  disk.crash(new SeededRandom(1), 'drop');
  expect(await contentOf(disk.mount(), '/a')).toBe('`\0cde');
  expect(disk.usedBytes).toBe(5);
});
