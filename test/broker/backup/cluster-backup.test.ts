import { afterAll, describe, expect, it } from 'vitest';
import { ClusterBackup } from '../../../broker/backup/cluster-backup.ts';
import { DirectoryStore } from '../../../broker/tiering/object-store/directory-store.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

const { root, dispose } = await scratch();
afterAll(dispose);
const store = new DirectoryStore('file:///bucket', root);
const copyOf = (shard: number) => new ClusterBackup(store, 'a').offsets(partitionNumber(shard));
const contents = () => ({ copiedAtMs: 1, offsets: [] });

describe('ClusterBackup', () => {
  it('tells a current copy of the metadata from an absent or stale one', async () => {
    const backup = new ClusterBackup(store, 'b');
    expect(await backup.hasMetadataSince(0)).toBe(false);
    await backup.metadata.update(1, () => ({
      copiedAtMs: 1,
      topics: [],
      records: [],
      nextProducerId: 0,
    }));
    expect(await backup.hasMetadataSince(0)).toBe(true);
    expect(await backup.hasMetadataSince(Number.MAX_SAFE_INTEGER)).toBe(false);
  });
});

describe('StoredCopy', () => {
  it('refuses a writer that is overtaken, and its later attempts', async () => {
    const copy = copyOf(0);
    await expect(copy.update(1, () => copy.update(2, contents))).rejects.toMatchObject({
      code: 'NOT_LEADER',
    });
    await expect(copy.update(1, contents)).rejects.toMatchObject({ code: 'NOT_LEADER' });
    expect(await copy.read()).toMatchObject({ fence: 2 });
  });

  it('reports a corrupt copy to readers, and lets a writer replace it', async () => {
    const copy = copyOf(1);
    await store.put('backups/a/offsets/1', [Buffer.from('HWB2 and rubbish')]);
    await expect(copy.read()).rejects.toThrow('file:///bucket/backups/a/offsets/1 is corrupt');
    await copy.update(1, contents);
    expect(await copy.read()).toMatchObject({ fence: 1 });
  });
});
