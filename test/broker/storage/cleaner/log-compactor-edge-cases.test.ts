import { beforeEach, describe, expect, it } from 'vitest';
import type { CompactionReport } from '../../../../broker/storage/cleaner/log-compactor.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { flipBit, truncateFile } from '../../../support/runtime/disk-damage.ts';
import {
  allOf,
  failWith,
  hang,
  onOperation,
  onPath,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld, readWhole } from '../log-world.ts';
import {
  type DecodedRecord,
  decodeBatches,
  type KeyedRecord,
  keyedBatch,
} from './keyed-batches.ts';

let world: LogWorld;
let log: PartitionLog;

async function createLog(minDirtyRatio: number, deleteRetentionMs: number): Promise<void> {
  world = new LogWorld();
  world.config = {
    ...defaultLogConfig,
    segmentBytes: 400,
    retentionMs: -1,
    compaction: { minDirtyRatio, minLagMs: 0, deleteRetentionMs },
  };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  log = await world.create();
}

async function put(record: KeyedRecord): Promise<void> {
  log.append([keyedBatch({ baseOffset: log.logEndOffset }, [record])]);
  await world.settle();
}

async function putMany(count: number, keys: number): Promise<void> {
  for (let at = 0; at < count; at++) await put({ key: `k${at % keys}`, value: `v${at}` });
}

function compact(): Promise<CompactionReport | undefined> {
  log.setHighWatermark(log.logEndOffset);
  const throttle = new TokenBucket(world.clock, 1e9);
  const request = { throttle, maxMapBytes: 1024 * 1024, mayDropTombstones: true };
  return world.run(world.directory.compact(keyOf(0), request));
}

async function readKey(key: string): Promise<DecodedRecord[]> {
  const batches = decodeBatches(await readWhole(world, log));
  return batches.flatMap((batch) => batch.records).filter((record) => record.key === key);
}

describe('compaction dirty ratio', () => {
  beforeEach(() => createLog(0.5, 0));

  it('excludes clean segments that have been deleted', async () => {
    await putMany(40, 40);
    expect((await compact())?.kind).toBe('done');
    await world.run(log.retention.deleteRecords(log.logEndOffset));
    await putMany(40, 4);
    expect((await compact())?.kind).toBe('done');
    expect((await readKey('k3')).length).toBeLessThan(5);
  });

  it('counts the whole log as dirty after a reset', async () => {
    await putMany(40, 40);
    expect((await compact())?.kind).toBe('done');
    await world.run(log.truncation.resetTo(log.logEndOffset));
    await putMany(40, 4);
    expect((await compact())?.kind).toBe('done');
  });
});

describe('compaction lag', () => {
  it('uses the file modification time for records without timestamps', async () => {
    await createLog(0, 0);
    const compaction = { minDirtyRatio: 0, minLagMs: 60_000, deleteRetentionMs: 0 };
    log.metadata.configure({ ...world.config, compaction });
    for (let at = 0; at < 4; at++) {
      log.append([batch({ baseOffset: at, payload: 200, timestamp: -1 })]);
      await world.settle();
    }
    expect((await compact())?.kind).toBe('nothing-due');
    await world.settle(60_000);
    expect((await compact())?.kind).toBe('done');
  });
});

describe('compaction of a deleted key', () => {
  beforeEach(() => createLog(0, 1000));

  async function deleteKey(): Promise<void> {
    await put({ key: 'gone', value: 'was here' });
    await put({ key: 'gone', value: null });
    await putMany(12, 2);
    await compact();
    await world.settle(1100);
    await compact();
  }

  it('does not resurrect the key after a truncation above the cleaned section', async () => {
    await deleteKey();
    expect(await readKey('gone')).toEqual([]);
    const end = log.logEndOffset;
    await putMany(3, 2);
    await world.run(log.truncation.truncateTo(end, { keepCopy: false }));
    await world.stop();
    await world.start();
    log = world.log();
    await putMany(12, 2);
    await compact();
    expect(await readKey('gone')).toEqual([]);
  });

  it('removes the key from a batch that is too large to take a delete horizon', {
    tags: 'slow',
  }, async () => {
    const withValueOf = (bytes: number): Buffer =>
      keyedBatch({ baseOffset: 0 }, [
        { key: 'gone', value: '' },
        ...Array.from({ length: 20 }, (_, at) => ({ key: `m${at}`, value: null })),
        { key: 'long', value: 'v'.repeat(bytes) },
      ]);
    const half = limits.maxBatchBytes / 2;
    log.append([withValueOf(half + limits.maxBatchBytes - withValueOf(half).length)]);
    await deleteKey();
    expect(await readKey('gone')).toEqual([]);
  });

  it("keeps the tombstone if rewriting the key's batch would create a decompression bomb", {
    tags: 'slow',
  }, async () => {
    const noise = Array.from({ length: 500 }, (_, at) => at ** 5).join();
    const records = [
      { key: 'gone', value: noise },
      { key: 'long', value: 'v'.repeat(2 * limits.maxBatchBytes) },
    ];
    log.append([keyedBatch({ baseOffset: 0, seal: { codec: gzipCodec } }, records)]);
    await deleteKey();
    const found = decodeBatches(await readWhole(world, log)).flatMap((batch) => batch.records);
    expect(found.slice(0, 3)).toMatchObject([
      { key: 'gone' },
      { key: 'long' },
      { key: 'gone', value: null },
    ]);
  });

  it('keeps the tombstone when the previous pass stopped in a segment within the minimum compaction lag', async () => {
    await put({ key: 'gone', value: null });
    await put({ key: 'long', value: 'v'.repeat(250) });
    const timestamp = world.clock.wall();
    const many = Array.from({ length: 60 }, (_, at) => ({ key: `m${at}`, value: '', timestamp }));
    log.append([keyedBatch({ baseOffset: log.logEndOffset }, many)]);
    await putMany(1, 1);
    log.setHighWatermark(log.logEndOffset);
    // The first pass runs out of map memory within that batch, and the second finds it too young.
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.cleaned$/)), hang);
    const request = {
      throttle: new TokenBucket(world.clock, 1e9),
      maxMapBytes: 0,
      mayDropTombstones: true,
    };
    const compacting = world.directory.compact(keyOf(0), request);
    await world.settle(100);
    const compaction = { minDirtyRatio: 0, minLagMs: 60_000, deleteRetentionMs: 1000 };
    log.metadata.configure({ ...world.config, compaction });
    slow.remove();
    expect((await world.run(compacting))?.kind).toBe('partial');
    await world.settle(1100);

    const throttle = new TokenBucket(world.clock, 1000);
    world.clock.after(10_000, () => throttle.close());
    const report = await world.run(world.directory.compact(keyOf(0), { ...request, throttle }));
    expect(report).toMatchObject({ kind: 'nothing-due' });
    await world.settle(60_000);
    await compact();
    expect(await readKey('gone')).toEqual([]);
  });

  it('removes the key and its tombstone after the log is reset', async () => {
    await putMany(20, 2);
    await compact();
    // As when copying from a less compacted leader, the key and its tombstone reappear.
    await world.run(log.truncation.resetTo(offset(0)));
    await deleteKey();
    for (let pass = 0; pass < 2; pass++) {
      await putMany(12, 2);
      await compact();
    }
    expect(await readKey('gone')).toEqual([]);
  });
});

describe('compaction on disk errors', () => {
  const first = `/data/logs/${keyOf(0).topicId}-0/${'0'.repeat(20)}.log`;
  const leftovers = async () => (await world.files()).filter((name) => !name.endsWith('.log'));

  beforeEach(() => createLog(0, 0));

  it.each(['open', 'write', 'sync', 'rename'] as const)(
    'leaves the log unchanged when %s of the cleaned file hits a full disk',
    async (operation) => {
      await putMany(20, 2);
      const before = await readWhole(world, log);
      world.disk.faults.add(allOf(onOperation(operation), onPath(/cleaned/)), failWith('ENOSPC'));
      expect(await compact()).toMatchObject({ kind: 'no-space' });
      expect(await leftovers()).toEqual([]);
      expect(await readWhole(world, log)).toEqual(before);
      world.disk.faults.clear();
      expect((await compact())?.kind).toBe('done');
      expect(world.fatal).toBeUndefined();
    },
  );

  it.each([
    ['open', 'EMFILE'],
    ['open', 'EACCES'],
    ['rename', 'EPERM'],
  ] as const)('fails only the pass when %s fails with %s', async (at, errno) => {
    await putMany(20, 2);
    const before = await readWhole(world, log);
    world.disk.faults.add(onOperation(at), failWith(errno));
    await expect(compact()).rejects.toMatchObject({ errno });
    world.disk.faults.clear();
    expect(world.fatal).toBeUndefined();
    expect(await leftovers()).toEqual([]);
    expect(await readWhole(world, log)).toEqual(before);
    expect((await compact())?.kind).toBe('done');
  });

  it.each([
    ['open', /cleaned$/, 'EROFS'],
    ['rename', /cleaned$/, 'EIO'],
    ['rename', /swap$/, 'ENOSPC'],
  ] as const)('is fatal when %s of %s fails with %s', async (operation, path, errno) => {
    await putMany(40, 2);
    await compact();
    await putMany(20, 2);
    world.disk.faults.add(allOf(onOperation(operation), onPath(path)), failWith(errno));
    await expect(compact()).rejects.toMatchObject({ errno });
    expect(world.fatal).toBeDefined();
  });

  it.each([
    ['a flipped bit', () => flipBit(world.disk, first, 8 * 40)],
    ['an emptied file', () => truncateFile(world.disk, first, 0)],
    [
      'an unreadable sector',
      () =>
        world.disk.faults.add(allOf(onOperation('read'), onPath(/0{20}\.log$/)), failWith('EIO')),
    ],
  ])('reports %s in a clean segment and does not rewrite it', async (_, corrupt) => {
    await putMany(20, 20);
    await compact();
    await putMany(20, 20);
    corrupt();
    const corrupted = Buffer.from(world.disk.file(first).content());
    expect(await compact()).toMatchObject({ kind: 'damaged', damage: { path: first } });
    expect(Buffer.from(world.disk.file(first).content())).toEqual(corrupted);
    expect(await leftovers()).toEqual([]);
    expect(world.fatal).toBeUndefined();
  });
});
