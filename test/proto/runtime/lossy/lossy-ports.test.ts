import { describe, expect, test } from 'vitest';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeFileSystem } from '../../../../proto/runtime/node/node-file-system.ts';
import { LossyFileSystem } from '../../../support/lossy/lossy-file-system.ts';
import { lossyKeyValueOpener } from '../../../support/lossy/lossy-key-value.ts';
import { MemoryDisk } from '../../../support/runtime/memory-disk.ts';
import { MemoryKeyValueStorage } from '../../../support/runtime/memory-key-value.ts';
import { contentOf, fileSystemConformance } from '../file-system.conformance.ts';
import { keyValueConformance, putOf, textOf } from '../key-value.conformance.ts';
import { scratch } from '../node/scratch.ts';

describe('LossyFileSystem conformance', () => {
  fileSystemConformance(async () => ({
    fileSystem: new LossyFileSystem(nodeFileSystem()),
    ...(await scratch()),
  }));
});

describe('lossy key-value store conformance', () => {
  keyValueConformance(async () => {
    const { root, dispose } = await scratch();
    const opener = lossyKeyValueOpener(lmdbKeyValueOpener({ clock: nodeClock }));
    return { opener, directory: `${root}/meta`, dispose };
  });
});

describe('killing a process that uses the lossy disk', () => {
  test('loses unsynced bytes and keeps synced ones', async () => {
    const disk = new MemoryDisk();
    const lossy = new LossyFileSystem(disk.mount());
    const file = await lossy.open('/a', 'create');
    await file.write([Buffer.from('durable')], 0);
    await file.sync();
    await file.truncate(3);
    await file.write([Buffer.from('unsynced')], 1);
    await file.close();
    expect(await contentOf(lossy, '/a')).toBe('dunsynced');
    expect(await lossy.stat('/a')).toMatchObject({ bytes: 9 });
    disk.killProcess();
    expect(await contentOf(disk.mount(), '/a')).toBe('durable');
  });

  test('loses the commits of an unsynced store', async () => {
    const storage = new MemoryKeyValueStorage();
    const options = { durability: 'unsynced', tables: ['state'] } as const;
    const store = await lossyKeyValueOpener(storage.mount()).open('/index', options);
    await store.commit([putOf('a', '1')]);
    expect(textOf(store.range('state', {}))).toEqual(['a=1']);
    storage.killProcess();
    expect(textOf((await storage.mount().open('/index', options)).range('state', {}))).toEqual([]);
  });
});
