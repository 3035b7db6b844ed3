import { describe, expect, it, onTestFinished } from 'vitest';
import { BackupBucket } from '../../../broker/backup/backup-bucket.ts';
import { emptyCatalog } from '../../../broker/backup/core/catalog.ts';
import { DirectoryStore } from '../../../broker/tiering/object-store/directory-store.ts';
import { OffsetCopy, ProgressCopy } from '../../../proto/generated/highwater/backup/v1/copies.ts';
import { clusterId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

const catalog = emptyCatalog(uuid(1), clusterId(uuid(2)));
const progressOf = (count: number) => ({
  offsets: Array<OffsetCopy>(count).fill(OffsetCopy.decode(Buffer.alloc(0))),
  shares: [],
  blocks: [],
});

async function openBucket(pause?: () => Promise<void>): Promise<BackupBucket> {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  return new BackupBucket(new DirectoryStore('file:///bucket', root), pause);
}

describe('the catalog', () => {
  it('loses none of several concurrent changes', async () => {
    const bucket = await openBucket();
    const raise = () =>
      bucket.updateCatalog((current = catalog) => ({
        ...current,
        lockEpoch: current.lockEpoch + 1,
      }));
    await Promise.all([raise(), raise(), raise()]);
    expect((await bucket.readCatalog())?.value.lockEpoch).toBe(3);
  });

  it('is read from its spare while it is corrupt, and repaired by the next change', async () => {
    const bucket = await openBucket();
    await bucket.updateCatalog(() => catalog);
    await bucket.store.put('catalog', [Buffer.from('rubbish')]);
    expect(await bucket.readCatalog()).toMatchObject({
      value: catalog,
      damage: expect.stringContaining('is corrupt') as unknown,
    });
    await bucket.updateCatalog((current = catalog) => ({ ...current }));
    expect((await bucket.readCatalog())?.damage).toBeUndefined();
  });

  it('is not begun anew over the pages of a lost one', async () => {
    const bucket = await openBucket();
    await bucket.writePage(ProgressCopy, progressOf(1), { sequence: 1 });
    await expect(bucket.updateCatalog(() => catalog)).rejects.toThrow(
      'put back the latest version',
    );
  });

  it('stays as it is if its next version could not be read', async () => {
    const bucket = await openBucket();
    await bucket.updateCatalog(() => catalog);
    await expect(bucket.updateCatalog(() => ({ ...catalog, lockEpoch: 2 ** 53 }))).rejects.toThrow(
      'cannot be stored',
    );
    expect((await bucket.readCatalog())?.value).toEqual(catalog);
  });
});

describe('a page', () => {
  it('is shared by points for as long as its contents stay the same', async () => {
    const bucket = await openBucket();
    const previous = await bucket.writePage(ProgressCopy, progressOf(1), { sequence: 1 });
    expect(await bucket.writePage(ProgressCopy, progressOf(1), { sequence: 2, previous })).toBe(
      previous,
    );
    expect(await bucket.writePage(ProgressCopy, progressOf(2), { sequence: 2, previous })).toMatch(
      /^0+2-/,
    );
  });

  it('counts as corrupt if another valid page has taken its place', async () => {
    const bucket = await openBucket();
    const [first, second] = await Promise.all(
      [1, 2].map((count) => bucket.writePage(ProgressCopy, progressOf(count), { sequence: 1 })),
    );
    await bucket.store.put(`pages/${first}`, [
      (await bucket.store.get(`pages/${second}`))?.bytes ?? Buffer.alloc(0),
    ]);
    await expect(bucket.readPage(ProgressCopy, first ?? '')).rejects.toMatchObject({
      code: 'CORRUPT_LOG',
    });
  });

  it('holds more offsets than one message may, and pauses between its sections', {
    tags: 'slow',
  }, async () => {
    let pauses = 0;
    const bucket = await openBucket(async () => void pauses++);
    const count = limits.maxNestedMessages + 1;
    const name = await bucket.writePage(ProgressCopy, progressOf(count), { sequence: 1 });
    expect((await bucket.readPage(ProgressCopy, name)).offsets.length).toBe(count);
    expect(pauses).toBeGreaterThan(1_000);
  });
});
