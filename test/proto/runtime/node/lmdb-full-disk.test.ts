import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { describe, expect, type TestContext, test } from 'vitest';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { codeOf, putOf } from '../key-value.conformance.ts';
import { scratch } from './scratch.ts';

const mountable = process.platform === 'linux' && process.getuid?.() === 0;

/** A disk of that size, which goes with the test. */
async function diskOf(size: string, context: TestContext): Promise<string> {
  const { root, dispose } = await scratch();
  context.onTestFinished(dispose);
  const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${size}`, 'tmpfs', root]);
  if (mounted.status !== 0) context.skip('mounting a tmpfs is not allowed here');
  context.onTestFinished(() => void spawnSync('umount', ['-l', root]));
  return root;
}

const built = new URL('../../../../dist/proto/ports/node', import.meta.url).href;

/** A process whose second commit finds no room, far into its file. */
const failingLate = `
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

/** A process that makes a store, and says why it cannot. */
const making = `
  import { lmdbKeyValueOpener } from '${built}/lmdb-key-value.js';
  import { nodeClock as clock } from '${built}/node-clock.js';
  await lmdbKeyValueOpener({ clock })
    .open('meta', { durability: 'synced', tables: ['state'] })
    .catch(({ code, message }) => console.log(code, message));
`;

describe.skipIf(!mountable)('LMDB on a full real disk (skipped: needs root to mount)', () => {
  test('rejects the commit and all later use, and still closes', async (context) => {
    const root = await diskOf('1m', context);
    const opener = lmdbKeyValueOpener({ clock: nodeClock, flushTimeoutMs: 5000 });
    const store = await opener.open(`${root}/meta`, { durability: 'synced', tables: ['state'] });
    await store.commit([putOf('small', '1')]);
    const large = 'x'.repeat(2 * 1024 * 1024);
    expect(await codeOf(() => store.commit([putOf('large', large)]))).toBe('STORAGE_ERROR');
    expect(await codeOf(() => store.commit([putOf('later', '1')]))).toBe('STORAGE_ERROR');
    expect(await codeOf(() => store.get('state', Buffer.from('large')))).toBe('STORAGE_ERROR');
    await store.close();
  });

  // No room for its lock, none for its head, room for half of that, none for its tables.
  test.for([0, 1, 2, 3])(
    'a store that is made with %i pages free is refused by name, and made once there is room',
    async (pages, context) => {
      const cwd = await diskOf('1m', context);
      writeFileSync(`${cwd}/other`, Buffer.alloc(1024 * 1024 - pages * 4096));
      const words = ['--input-type=module', '--eval', making];
      const { stdout } = spawnSync(process.execPath, words, { cwd, encoding: 'utf8' });
      rmSync(`${cwd}/other`);
      const opener = lmdbKeyValueOpener({ clock: nodeClock });
      const store = await opener.open(`${cwd}/meta`, { durability: 'synced', tables: ['state'] });
      await store.close();
      expect(stdout).toMatch(/^STORAGE_ERROR open meta: .*no space left/i);
    },
  );

  // Version 3.5.6 wrote that message into 100 bytes.
  test('ends no process by a signal where the place of a failed write has many digits', async (context) => {
    const cwd = await diskOf('100m', context);
    const words = ['--input-type=module', '--eval', failingLate];
    const ended = spawnSync(process.execPath, words, { cwd, encoding: 'utf8' });
    expect(ended).toMatchObject({ signal: null, stdout: 'STORAGE_ERROR\n' });
  });
});
