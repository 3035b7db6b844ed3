import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { describe, expect, it, test } from 'vitest';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import { lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import {
  contentOf,
  fileSystemConformance,
} from '../../broker/storage/disk/file-system.conformance.ts';
import { keyValueConformance, putOf, textOf } from '../../proto/runtime/key-value.conformance.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { LossyFileSystem } from './lossy-file-system.ts';
import { lossyKeyValueOpener } from './lossy-key-value.ts';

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

/** The quoted URL of a module, for use in a script. */
const moduleOf = (path: string) => JSON.stringify(new URL(path, import.meta.url).href);

describe('LossyFileSystem', () => {
  it('reopens a file that was renamed while it was open', async () => {
    const lossy = new LossyFileSystem(new MemoryDisk().mount());
    const file = await lossy.open('/a', 'create');
    await file.write([Buffer.from('synced')], 0);
    await file.sync();
    await lossy.rename('/a', '/b');
    await file.close();
    expect(await contentOf(lossy, '/b')).toBe('synced');
  });

  it('loses exactly the unsynced bytes when a real process gets SIGKILL', {
    tags: 'slow',
  }, async () => {
    const { root, dispose } = await scratch();
    const script = `
    const { LossyFileSystem } = await import(${moduleOf('./lossy-file-system.ts')});
    const { nodeFileSystem } = await import(${moduleOf('../../../broker/storage/disk/node-file-system.ts')});
    const file = await new LossyFileSystem(nodeFileSystem()).open(process.argv[1], 'create');
    await file.write([Buffer.from('durable')], 0);
    await file.sync();
    await file.write([Buffer.from('unsynced')], 7);
    console.log(await file.size());
    setInterval(() => {}, 1000);`;
    const args = ['--input-type=module', '-e', script, `${root}/a`];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    const [output] = (await once(child.stdout, 'data')) as [Buffer];
    expect(String(output).trim()).toBe('15');
    child.kill('SIGKILL');
    await once(child, 'exit');
    expect(await contentOf(nodeFileSystem(), `${root}/a`)).toBe('durable');
    await dispose();
  });
});
