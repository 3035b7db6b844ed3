import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { DirectoryStore } from '../../../../broker/tiering/object-store/directory-store.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { objectStoreConformance } from './object-store.conformance.ts';

const { root, dispose } = await scratch();
afterAll(dispose);

describe('DirectoryStore', () => {
  const open = () => new DirectoryStore(`file://${root}`, root);
  objectStoreConformance(open);

  it('removes what a crashed writer left behind', async () => {
    const staging = join(root, '.staging');
    await mkdir(staging, { recursive: true });
    await writeFile(join(staging, 'key.1000.writer'), 'partial');
    await open().put('a', [Buffer.from('a')]);
    expect(await readdir(staging)).toEqual([]);
  });
});
