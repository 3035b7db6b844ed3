import { mkdir, readdir, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { withFormatCheck } from '../../../broker/backup/bucket-check.ts';
import { joinSections } from '../../../broker/backup/copy-format.ts';
import { formatCheckedFile } from '../../../broker/storage/checked-file.ts';
import {
  DataDirectory,
  directoryFormat,
  newestDirectoryFormat,
} from '../../../broker/storage/data-directory.ts';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import { bucketFormat, encodeManifest } from '../../../broker/tiering/bucket-format.ts';
import { DirectoryStore } from '../../../broker/tiering/object-store/directory-store.ts';
import { Manifest } from '../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import { readTree } from '../../support/read-tree.ts';

const id = '00000000-0000-4000-8000-000000000001';
const refusal = { code: 'UNSUPPORTED_VERSION' };

/** Runs `use` on a directory that holds one file, and checks that it changes nothing there. */
async function expectUnchanged(
  file: string,
  content: string,
  use: (root: string) => Promise<void>,
): Promise<void> {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  await mkdir(dirname(join(root, file)), { recursive: true });
  await writeFile(join(root, file), content);
  const snapshot = () => Promise.all([readdir(root, { recursive: true }), readTree(root)]);
  const before = await snapshot();
  await use(root);
  expect(await snapshot()).toEqual(before);
}

describe.each([
  {
    age: 'an older',
    format: directoryFormat - 1,
    step: -1,
    fix: 'Read it with the version that wrote it',
  },
  { age: 'a newer', format: newestDirectoryFormat + 1, step: 1, fix: 'Upgrade Highwater' },
])('data from $age version', ({ age, format, step, fix }) => {
  const identity = formatCheckedFile({ format });

  async function expectRefused(line: string, path: string): Promise<void> {
    const { code, output } = await runHighwater(line);
    for (const part of [`${path} was written by ${age} version`, fix, refusal.code])
      expect(output).toContain(part);
    expect(output.trim()).not.toContain('\n');
    expect(code).toBe(1);
  }

  it.each([
    ['server', 'identity'],
    ['server', 'formation'],
    ['server', 'node-1/identity'],
    ['server --shards 2', 'shards/1/identity'],
    ['dev', 'identity'],
    ['dev --processes', 'node-2/identity'],
    ['log verify', 'identity'],
    ['log dump', 'identity'],
    ['cluster recover', 'identity'],
  ])('is refused and left unchanged by "%s", which finds %s', (command, file) =>
    expectUnchanged(file, identity, (root) => expectRefused(`${command} --data ${root}`, root)),
  );

  it('is refused by a node before it creates its lock file', () =>
    expectUnchanged('identity', identity, (root) =>
      expect(DataDirectory.open(nodeFileSystem(), root)).rejects.toMatchObject(refusal),
    ));

  describe.each([
    ['a catalog', 'catalog', `HWB${bucketFormat + step}`],
    ['a backup', `backups/${id}/metadata`, `HWB${bucketFormat + step}`],
    ['a manifest', `manifests/${id}/0`, `HWM${bucketFormat + step}`],
  ])('in a bucket with %s', (_, key, header) => {
    it.each(['storage verify', 'cluster restore', 'topic restore orders'])(
      'is refused and left unchanged by "%s"',
      (command) =>
        expectUnchanged(key, header, (root) =>
          expectRefused(`${command} --from file://${root}`, join(root, key)),
        ),
    );

    it('stops a broker from starting', () =>
      expectUnchanged(key, header, (root) =>
        expect(
          startDevCluster({ settings: { 'remote-storage': `file://${root}` } }),
        ).rejects.toMatchObject(refusal),
      ));

    it('is not changed by a broker that could not check it at start-up', () =>
      expectUnchanged(key, header, async (root) => {
        const store = withFormatCheck(new DirectoryStore(`file://${root}`, root));
        await expect(store.put('new', [])).rejects.toMatchObject(refusal);
        await expect(store.remove(key)).rejects.toMatchObject(refusal);
      }));
  });
});

describe('a damaged bucket in the current format', () => {
  const empty = Buffer.alloc(0);
  const backup = Buffer.concat(joinSections([empty]));

  async function openBucket() {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    return { root, store: new DirectoryStore(`file://${root}`, root) };
  }

  it.each([
    ['catalog', backup],
    [`manifests/${id}/0`, encodeManifest(Manifest.decode(empty))],
  ])('is accepted if a bit has flipped in the format of %s', async (key, intact) => {
    const { store } = await openBucket();
    await store.put(key, [intact.map((byte, at) => (at === 3 ? byte ^ 1 : byte))]);
    await expect(withFormatCheck(store).put('new', [])).resolves.toBeDefined();
  });

  it('is accepted despite an unreadable backup, once another shows the format', async () => {
    const { root, store } = await openBucket();
    await mkdir(join(root, 'backups/lost'), { recursive: true });
    // Not even root can read a link to itself.
    await symlink('metadata', join(root, 'backups/lost/metadata'));
    const checked = withFormatCheck(store);
    await expect(checked.put('new', [])).rejects.toThrow('backups/lost/metadata');
    await store.put('catalog', [backup]);
    await expect(checked.put('new', [])).resolves.toBeDefined();
  });
});
