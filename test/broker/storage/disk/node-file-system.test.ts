import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { symlink } from 'node:fs/promises';
import { setImmediate as tick } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, test } from 'vitest';
import { writeAll } from '../../../../broker/storage/disk/file-system.ts';
import {
  coalesceForWritev,
  makeDirectories,
  nodeFileSystem,
} from '../../../../broker/storage/disk/node-file-system.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { errnoOf, fileSystemConformance } from './file-system.conformance.ts';

describe('nodeFileSystem', () => {
  fileSystemConformance(async () => ({ fileSystem: nodeFileSystem(), ...(await scratch()) }));

  test('removeTree succeeds when a file is created in the tree concurrently', async () => {
    const { root, dispose } = await scratch();
    const folder = `${root}/leaving`;
    const count = 500;
    mkdirSync(folder);
    for (let at = 0; at < count; at++) writeFileSync(`${folder}/${at}`, '');
    const removing = nodeFileSystem().removeTree(folder);
    // Its names have been listed once the first of them is gone.
    while (readdirSync(folder).length === count) await tick();
    writeFileSync(`${folder}/late`, '');
    await removing;
    expect(existsSync(folder)).toBe(false);
    await dispose();
  });
});

describe('directory lock', () => {
  test('excludes other processes and is released when its holder is killed', {
    tags: 'slow',
  }, async () => {
    const { root, dispose } = await scratch();
    const path = `${root}/lock`;
    const module = new URL('../../../../broker/storage/disk/directory-lock.ts', import.meta.url)
      .href;
    const script = `const { lockFile } = await import(${JSON.stringify(module)});
      console.log(lockFile(${JSON.stringify(path)}) === undefined ? 'refused' : 'held');
      setInterval(() => {}, 1000);`;
    const args = ['--input-type=module', '-e', script];
    const holder = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    const [output] = (await once(holder.stdout, 'data')) as [Buffer];
    expect(String(output).trim()).toBe('held');
    const fs = nodeFileSystem();
    expect(await fs.lock(path)).toBeUndefined();
    holder.kill('SIGKILL');
    await once(holder, 'exit');
    const lock = await fs.lock(path);
    expect(lock).toBeDefined();
    await lock?.release();
    await dispose();
  });
});

const mountable = process.platform === 'linux' && process.getuid?.() === 0;

describe.skipIf(!mountable)(
  'nodeFileSystem on a full disk (needs root to mount a tmpfs)',
  { tags: 'slow' },
  () => {
    test('write returns a short count and writeAll fails with ENOSPC', async (context) => {
      const { root, dispose } = await scratch();
      const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', root]);
      if (mounted.status !== 0) context.skip('mounting a tmpfs is not allowed here');
      try {
        const fs = nodeFileSystem();
        expect(await fs.freeBytes(root)).toBeLessThanOrEqual(64 * 1024);
        const file = await fs.open(`${root}/a`, 'create');
        const written = await file.write([Buffer.alloc(100 * 1024)], 0);
        expect(written).toBeGreaterThan(0);
        expect(written).toBeLessThan(100 * 1024);
        expect(await errnoOf(writeAll(file, [Buffer.alloc(100 * 1024)], 0))).toBe('ENOSPC');
        await file.close();
      } finally {
        spawnSync('umount', [root]);
        await dispose();
      }
    });
  },
);

describe('coalesceForWritev', () => {
  test('merges only small adjacent buffers to stay within the writev limit of 1024', () => {
    const large = Buffer.alloc(8192, 'L');
    const coalesced = coalesceForWritev([
      Buffer.from('a'),
      Buffer.from('b'),
      large,
      Buffer.from('c'),
    ]);
    expect(coalesced.map((buffer) => buffer.length)).toEqual([2, 8192, 1]);
    expect(coalesced[1]).toBe(large);
    const many = coalesceForWritev(Array.from({ length: 3000 }, () => large));
    expect(many.length).toBeLessThanOrEqual(1024);
  });
});

describe('makeDirectories', () => {
  let directory: Awaited<ReturnType<typeof scratch>>;
  beforeEach(async () => {
    directory = await scratch();
  });
  afterEach(() => directory.dispose());

  it('names a dangling symlink at or above the requested path', async () => {
    const link = `${directory.root}/link`;
    await symlink(`${directory.root}/not-mounted`, link);
    for (const path of [link, `${link}/node-1`, `${link}/node-1/logs`])
      await expect(makeDirectories(path)).rejects.toThrow(`follow-link ${link}: ENOENT`);
  });
});
