import { spawnSync } from 'node:child_process';
import {
  closeSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { afterEach, beforeEach, describe, expect, it, type TestContext, test } from 'vitest';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import type { KeyValueChange } from '../../../../proto/runtime/key-value.ts';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { readDataFile } from '../../../../proto/runtime/node/lmdb-validation.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { codeOf, keyValueConformance, putOf } from '../key-value.conformance.ts';
import { scratch } from './scratch.ts';

describe('LMDB store', () => {
  keyValueConformance(async () => {
    const { root, dispose } = await scratch();
    return {
      opener: lmdbKeyValueOpener({ clock: nodeClock }),
      directory: `${root}/meta`,
      dispose,
    };
  });
});

describe('LMDB flush timeout', () => {
  test('does not fail a commit when a process pause fires the timer before the flush completes', async () => {
    const timers: (() => void)[] = [];
    const after: Clock['after'] = (_, callback) => {
      timers.push(callback);
      return { cancel() {} };
    };
    const { root, dispose } = await scratch();
    const opener = lmdbKeyValueOpener({ clock: { ...nodeClock, after } });
    const store = await opener.open(`${root}/meta`, { durability: 'synced', tables: ['state'] });
    try {
      const committed = store.commit([putOf('key', 'value')]);
      for (let attempt = 0; attempt < 100 && timers.length === 0; attempt++)
        await Promise.resolve();
      expect(timers).toHaveLength(1);
      timers[0]?.();
      await expect(committed).resolves.toBeUndefined();
    } finally {
      await store.close();
      await dispose();
    }
  });
});

describe('LMDB file validation', () => {
  let directory: Awaited<ReturnType<typeof scratch>>;
  let path: string;
  beforeEach(async () => {
    directory = await scratch();
    path = `${directory.root}/data.mdb`;
    const store = await open();
    for (let n = 0; n < 20; n++) await store.commit([putOf(`key ${n}`, 'x'.repeat(2_000))]);
    await store.close();
  });
  afterEach(() => directory.dispose());

  function open() {
    const opener = lmdbKeyValueOpener({ clock: nodeClock });
    return opener.open(directory.root, { durability: 'synced', tables: ['state'] });
  }

  /** Overwrites 64 bytes. The position must lie in a page that is in use. */
  function overwrite(position: number): void {
    const descriptor = openSync(path, 'r+');
    writeSync(descriptor, Buffer.alloc(64, 'x'), 0, 64, position);
    closeSync(descriptor);
  }

  it('accepts a cleanly closed store', async () => {
    await (await open()).close();
  });

  it.each([
    ['is truncated', () => truncateSync(path, 10_000)],
    ['has a corrupt header', () => overwrite(0)],
    ['has a corrupt data page', () => overwrite(Math.floor(statSync(path).size / 8192) * 4096)],
  ])('throws an error with the path, instead of crashing, if the file %s', async (_, damage) => {
    damage();
    await expect(open()).rejects.toThrow(`${path} is truncated or corrupt`);
  });

  /** Replaces every occurrence, since free pages hold old copies. */
  function replaceText(text: string, replacement: string): void {
    writeFileSync(path, readFileSync(path, 'latin1').replaceAll(text, replacement), 'latin1');
  }

  it('finds every row after a damaged key has broken their order', async () => {
    replaceText('key 12', 'zey 12');
    const store = await open();
    const keys = Array.from({ length: 20 }, (_, n) => (n === 12 ? 'zey 12' : `key ${n}`));
    expect(keys.filter((key) => store.get('state', Buffer.from(key)) === undefined)).toEqual([]);
    await store.close();
    expect(readDataFile(path).isUsable).toBe(true);
  });

  it('does not take a table with a damaged name for an empty one', async () => {
    replaceText('state', 'stave');
    await expect(open()).rejects.toThrow(`${path} is truncated or corrupt`);
  });

  it('finds nothing wrong after random changes', { tags: 'slow' }, async () => {
    const random = new SeededRandom(1);
    const keyOf = () => Buffer.from(`${random.below(3_000)}`.padEnd(4 + random.below(2), '.'));
    const draw = (): KeyValueChange => {
      const [key, kind] = [keyOf(), random.below(200)];
      if (kind === 0) return { table: 'state', key, removeTo: keyOf() };
      const value = Buffer.alloc(random.below(kind < 20 ? 30_000 : 200));
      return { table: 'state', key, value: kind > 150 ? undefined : value };
    };
    for (let life = 0; life < 10; life++) {
      const store = await open();
      for (let commit = 0; commit < 20; commit++) {
        await store.commit(Array.from({ length: 1 + random.below(200) }, draw));
        expect(readDataFile(path).isUsable).toBe(true);
      }
      await store.close();
    }
  });
});

const mountable = process.platform === 'linux' && process.getuid?.() === 0;

/** Mounts a tmpfs of the given size for the duration of the test. */
async function mountDisk(size: string, context: TestContext): Promise<string> {
  const { root, dispose } = await scratch();
  context.onTestFinished(dispose);
  const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${size}`, 'tmpfs', root]);
  if (mounted.status !== 0) context.skip('mounting a tmpfs is not allowed here');
  context.onTestFinished(() => void spawnSync('umount', ['-l', root]));
  return root;
}

const built = new URL('../../../../dist/proto/runtime/node', import.meta.url).href;

/** A script whose second commit runs out of space at a large file offset. */
const lateFailureScript = `
  import { writeFile } from 'node:fs/promises';
  import { lmdbKeyValueOpener } from '${built}/lmdb-key-value.js';
  import { nodeClock as clock } from '${built}/node-clock.js';
  const store = await lmdbKeyValueOpener({ clock }).open('meta', { durability: 'synced', tables: ['state'] });
  const put = (key, bytes) => ({ table: 'state', key: Buffer.from(key), value: Buffer.alloc(bytes) });
  await store.commit([put('first', 101e6)]);
  await writeFile('other', Buffer.alloc(1e7)).catch(() => {});
  const puts = Array.from({ length: 12 }, (_, at) => put('later' + at, 1e6));
  await store.commit(puts).catch(({ code }) => console.log(code));
  await store.close();
  process.exit(1);
`;

/** A script that creates a store and prints the error. */
const createScript = `
  import { lmdbKeyValueOpener } from '${built}/lmdb-key-value.js';
  import { nodeClock as clock } from '${built}/node-clock.js';
  await lmdbKeyValueOpener({ clock })
    .open('meta', { durability: 'synced', tables: ['state'] })
    .catch(({ code, message }) => console.log(code, message));
`;

describe.skipIf(!mountable)(
  'LMDB store on a full disk (needs root to mount a tmpfs)',
  { tags: 'slow' },
  () => {
    test('rejects the commit and all later use, and still closes', async (context) => {
      const root = await mountDisk('1m', context);
      const opener = lmdbKeyValueOpener({ clock: nodeClock, flushTimeoutMs: 5000 });
      const store = await opener.open(`${root}/meta`, { durability: 'synced', tables: ['state'] });
      await store.commit([putOf('small', '1')]);
      const large = 'x'.repeat(2 * 1024 * 1024);
      expect(await codeOf(() => store.commit([putOf('large', large)]))).toBe('STORAGE_ERROR');
      expect(await codeOf(() => store.commit([putOf('later', '1')]))).toBe('STORAGE_ERROR');
      expect(await codeOf(() => store.get('state', Buffer.from('large')))).toBe('STORAGE_ERROR');
      await store.close();
    });

    // Space runs out at the lock file, the first meta page, the second one, and the tables.
    test.for([0, 1, 2, 3])(
      'reports a full disk when created with %i free pages, and succeeds once space is freed',
      async (pages, context) => {
        const cwd = await mountDisk('1m', context);
        writeFileSync(`${cwd}/other`, Buffer.alloc(1024 * 1024 - pages * 4096));
        const args = ['--input-type=module', '--eval', createScript];
        const { stdout } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' });
        rmSync(`${cwd}/other`);
        const opener = lmdbKeyValueOpener({ clock: nodeClock });
        const store = await opener.open(`${cwd}/meta`, { durability: 'synced', tables: ['state'] });
        await store.close();
        expect(stdout).toMatch(/^STORAGE_ERROR open meta: .*no space left/i);
      },
    );

    // lmdb 3.5.6 overflowed a 100-byte buffer when formatting this error.
    test('does not crash when a write fails at a large file offset', {
      tags: 'slow',
    }, async (context) => {
      const cwd = await mountDisk('100m', context);
      const args = ['--input-type=module', '--eval', lateFailureScript];
      const ended = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' });
      expect(ended).toMatchObject({ signal: null, stdout: 'STORAGE_ERROR\n' });
    });
  },
);
