import { describe, expect, it } from 'vitest';
import { ensureStorageId } from '../../../broker/cluster/bootstrap-file.ts';
import { formatCheckedFile } from '../../../broker/storage/checked-file.ts';
import {
  DataDirectory,
  directoryFormat,
  newestDirectoryFormat,
} from '../../../broker/storage/data-directory.ts';
import { clusterId, nodeId, storageId } from '../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../proto/model/offset.ts';
import { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { allOf, failWith, onOperation, onPath, skip } from '../../support/runtime/disk-faults.ts';

const identity = {
  clusterId: clusterId('00000000-0000-4000-8000-00000000000a'),
  nodeId: nodeId(3),
  storageId: storageId('00000000-0000-4000-8000-00000000000b'),
};

const path = '/srv/highwater/data';

/** Starts a process, returns the storage ID that it would advertise, and kills it. */
async function storageIdOfKilledProcess(disk: MemoryDisk, seed: number): Promise<string> {
  const storageIdBefore = await ensureStorageId(
    await DataDirectory.open(disk.mount(), path),
    new SeededRandom(seed),
  );
  disk.killProcess();
  return storageIdBefore;
}

describe('DataDirectory', () => {
  const validIdentity = formatCheckedFile({ format: directoryFormat, ...identity });

  it('persists its identity and rejects a different node or cluster ID', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    expect(first.identity).toBeUndefined();
    await first.format(identity);
    await first.release();

    const again = await DataDirectory.open(disk.mount(), '/data');
    expect(again.identity).toEqual(identity);
    expect(() => again.assertIdentity(identity.clusterId, nodeId(4))).toThrow(
      /belongs to node 3, not 4.*--data and --node-id.*empty directory/,
    );
    const other = clusterId('00000000-0000-4000-8000-00000000000c');
    expect(() => again.assertIdentity(other, identity.nodeId)).toThrow(/belongs to cluster/);
  });

  it.each([
    ['keeps', 'the same', 5, { brokerEpoch: undefined }],
    ['discards', 'a later', 6, undefined],
  ])('%s the clean-shutdown marker if the store is from %s time', async (_, __, floor, kept) => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await first.markCleanShutdown({ brokerEpoch: undefined }, 5);
    await first.release();
    const again = await DataDirectory.open(disk.mount(), '/data');
    await again.checkCleanShutdown(floor);
    expect(again.cleanShutdown).toEqual(kept);
  });

  it('survives a power loss when its parent directories were created with it', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/srv/highwater/data');
    await first.format(identity);
    disk.crash(new SeededRandom(1), 'drop');
    const again = await DataDirectory.open(disk.mount(), '/srv/highwater/data');
    expect(again.identity).toEqual(identity);
  });

  it.each([
    [
      'of a later format',
      formatCheckedFile({ format: newestDirectoryFormat + 1, owner: 3 }),
      'UNSUPPORTED_VERSION',
    ],
    ['with a changed digit', validIdentity.replace('"nodeId": 3', '"nodeId": 2'), 'CORRUPT_LOG'],
    ['that is empty', '', 'CORRUPT_LOG'],
    [
      'that names no node',
      formatCheckedFile({ format: directoryFormat, ...identity, nodeId: 0 }),
      'CORRUPT_LOG',
    ],
  ])('rejects an identity file %s and releases the lock', async (_, text, code) => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await first.format(identity);
    await first.release();
    disk.replaceContent('/data/identity', Buffer.from(text));
    await expect(DataDirectory.open(disk.mount(), '/data')).rejects.toMatchObject({ code });
    disk.replaceContent('/data/identity', Buffer.from(validIdentity));
    expect((await DataDirectory.open(disk.mount(), '/data')).identity).toEqual(identity);
  });

  it('can be locked by only one process at a time', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await expect(DataDirectory.open(disk.mount(), '/data')).rejects.toThrow(/Another process/);
    await first.release();
    await DataDirectory.open(disk.mount(), '/data');
  });

  it('reports a clean shutdown until the marker is cleared', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await first.markCleanShutdown({ brokerEpoch: brokerEpoch(7) });
    await first.release();
    const second = await DataDirectory.open(disk.mount(), '/data');
    expect(second.cleanShutdown).toEqual({ brokerEpoch: 7 });
    await second.release();
    const third = await DataDirectory.open(disk.mount(), '/data');
    expect(third.cleanShutdown).toEqual({ brokerEpoch: 7 });
    await third.clearCleanShutdown();
    disk.killProcess();
    expect((await DataDirectory.open(disk.mount(), '/data')).cleanShutdown).toBeUndefined();
  });
});

describe('DataDirectory before it is formatted', () => {
  it.each(['/srv', '/srv/highwater', path])(
    'keeps its storage ID after a power loss when %s was created but never synced',
    async (unsynced) => {
      const disk = new MemoryDisk();
      await disk.mount().makeDirectory(unsynced);
      const storageIdBefore = await storageIdOfKilledProcess(disk, 1);
      disk.crash(new SeededRandom(1), 'drop');
      expect(await storageIdOfKilledProcess(disk, 2)).toBe(storageIdBefore);
    },
  );

  it('keeps a storage ID whose file a killed process renamed but never synced', async () => {
    const disk = new MemoryDisk();
    const unflushed = disk.faults.add(allOf(onOperation('sync-directory'), onPath(/data$/)), skip);
    await storageIdOfKilledProcess(disk, 1);
    unflushed.remove();
    const storageIdBefore = await storageIdOfKilledProcess(disk, 2);
    disk.crash(new SeededRandom(1), 'drop');
    expect(await storageIdOfKilledProcess(disk, 3)).toBe(storageIdBefore);
  });

  it.each([
    ['EACCES', true],
    ['EINVAL', true],
    ['EIO', false],
  ])(
    'when syncing a parent directory fails with %s, opening succeeds: %s',
    async (errno, isOpened) => {
      const disk = new MemoryDisk();
      await disk.mount().makeDirectory(path);
      disk.faults.add(allOf(onOperation('sync-directory'), onPath(/srv$/)), failWith(errno));
      const [opened] = await Promise.allSettled([DataDirectory.open(disk.mount(), path)]);
      expect(opened.status === 'fulfilled').toBe(isOpened);
    },
  );
});
