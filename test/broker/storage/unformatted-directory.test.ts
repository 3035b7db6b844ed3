/** What is found of a directory without an identity need not be durable: its process may have been killed. */
import { expect, test } from 'vitest';
import { ensureStorageId } from '../../../broker/cluster/bootstrap-file.ts';
import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import { allOf, failWith, onOperation, onPath, skip } from '../../support/runtime/disk-faults.ts';
import { MemoryDisk } from '../../support/runtime/memory-disk.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';

const path = '/srv/highwater/data';

/** The storage id that a process shows to others before it is killed. */
async function shownBy(disk: MemoryDisk, seed: number): Promise<string> {
  const shown = await ensureStorageId(
    await DataDirectory.open(disk.mount(), path),
    new SeededRandom(seed),
  );
  disk.killProcess();
  return shown;
}

test.each(['/srv', '/srv/highwater', path])(
  'it is kept where %s was made and not flushed',
  async (made) => {
    const disk = new MemoryDisk();
    await disk.mount().makeDirectory(made);
    const shown = await shownBy(disk, 1);
    disk.crash(new SeededRandom(1), 'drop');
    expect(await shownBy(disk, 2)).toBe(shown);
  },
);

test('so is a storage id whose file had got its name, and no flush of that', async () => {
  const disk = new MemoryDisk();
  const unflushed = disk.faults.add(allOf(onOperation('sync-directory'), onPath(/data$/)), skip);
  await shownBy(disk, 1);
  unflushed.remove();
  const shown = await shownBy(disk, 2);
  disk.crash(new SeededRandom(1), 'drop');
  expect(await shownBy(disk, 3)).toBe(shown);
});

test.each([
  ['EACCES', true],
  ['EINVAL', true],
  ['EIO', false],
])(
  'where a directory above it answers a flush with %s, it is opened: %s',
  async (errno, isOpened) => {
    const disk = new MemoryDisk();
    await disk.mount().makeDirectory(path);
    disk.faults.add(allOf(onOperation('sync-directory'), onPath(/srv$/)), failWith(errno));
    const [opened] = await Promise.allSettled([DataDirectory.open(disk.mount(), path)]);
    expect(opened.status === 'fulfilled').toBe(isOpened);
  },
);
