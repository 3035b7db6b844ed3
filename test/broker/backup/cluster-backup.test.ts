import { afterAll, describe, expect, it } from 'vitest';
import { ClusterBackup } from '../../../broker/backup/cluster-backup.ts';
import { joinPages } from '../../../broker/backup/copy-format.ts';
import { DirectoryStore } from '../../../broker/tiering/object-store/directory-store.ts';
import { OffsetCopy } from '../../../proto/generated/highwater/backup/v1/copies.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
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

  it('reads back more offsets than one message may hold, pausing between pages', {
    tags: 'slow',
  }, async () => {
    let pauses = 0;
    const copy = new ClusterBackup(store, 'c', async () => void pauses++).offsets(
      partitionNumber(0),
    );
    const entry = OffsetCopy.decode(Buffer.alloc(0));
    const offsets = Array.from({ length: limits.maxNestedMessages + 1 }, () => entry);
    await copy.update(1, () => ({ copiedAtMs: 1, offsets }));
    expect((await copy.read())?.offsets.length).toBe(offsets.length);
    expect(pauses).toBeGreaterThan(1_000);
  });

  it('keeps the previous copy instead of writing one that could not be read', async () => {
    const copy = copyOf(2);
    await copy.update(1, contents);
    await expect(copy.update(2 ** 53, contents)).rejects.toThrow('cannot be stored');
    expect(await copy.read()).toMatchObject({ fence: 1 });
  });

  it.each([
    ['corrupt', [Buffer.from('HWB2 and rubbish')]],
    ['malformed', joinPages([Buffer.of(0xff)])],
  ])('reports a %s copy to readers, and lets a writer replace it', async (_, parts) => {
    const copy = copyOf(1);
    await store.put('backups/a/offsets/1', parts);
    await expect(copy.read()).rejects.toThrow('file:///bucket/backups/a/offsets/1 is corrupt');
    await copy.update(1, contents);
    expect(await copy.read()).toMatchObject({ fence: 1 });
  });
});
