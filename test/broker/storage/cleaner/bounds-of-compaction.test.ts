/**
 * Goal: what was compacted stays so when the log is cut, deleted from its beginning or begun anew: no
 * deleted key comes back, and the next pass looks at what is there. Nor does a full disk or damage
 * make a pass lose anything. Method: as for compaction itself.
 */
import { beforeEach, describe, expect, test } from 'vitest';
import type { CompactionReport } from '../../../../broker/storage/cleaner/log-compactor.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { limits } from '../../../../proto/model/limits.ts';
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
import { keyOf, LogWorld } from '../log-world.ts';
import { readWhole } from '../walk-world.ts';
import { decodeBatches, type FoundRecord, type KeyedRecord, keyedBatch } from './keyed-batches.ts';

let world: LogWorld;
let log: PartitionLog;

async function begin(minDirtyRatio: number, deleteRetentionMs: number): Promise<void> {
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

async function recordsOf(key: string): Promise<FoundRecord[]> {
  const batches = decodeBatches(await readWhole(world, log));
  return batches.flatMap((batch) => batch.records).filter((record) => record.key === key);
}

describe('what counts as dirty', () => {
  beforeEach(() => begin(0.5, 0));

  test('is what is left, when clean segments at the beginning were deleted', async () => {
    await putMany(40, 40);
    expect((await compact())?.kind).toBe('done');
    await world.run(log.deleteRecords(log.logEndOffset));
    await putMany(40, 4);
    expect((await compact())?.kind).toBe('done');
    expect((await recordsOf('k3')).length).toBeLessThan(5);
  });

  test('is all of a log that begins anew', async () => {
    await putMany(40, 40);
    expect((await compact())?.kind).toBe('done');
    await world.run(log.resetTo(log.logEndOffset));
    await putMany(40, 4);
    expect((await compact())?.kind).toBe('done');
  });
});

test('records without a timestamp are as old as the last write to their segment', async () => {
  await begin(0, 0);
  const compaction = { minDirtyRatio: 0, minLagMs: 60_000, deleteRetentionMs: 0 };
  log.configure({ ...world.config, compaction });
  for (let at = 0; at < 4; at++) {
    log.append([batch({ baseOffset: at, payload: 200, timestamp: -1 })]);
    await world.settle();
  }
  expect((await compact())?.kind).toBe('nothing-due');
  await world.settle(60_000);
  expect((await compact())?.kind).toBe('done');
});

describe('a deleted key', () => {
  beforeEach(() => begin(0, 1000));

  async function deleteOne(): Promise<void> {
    await put({ key: 'gone', value: 'was here' });
    await put({ key: 'gone', value: null });
    await putMany(12, 2);
    await compact();
    await world.settle(1100);
    await compact();
  }

  test('does not come back when the log is cut behind what was compacted', async () => {
    await deleteOne();
    expect(await recordsOf('gone')).toEqual([]);
    const end = log.logEndOffset;
    await putMany(3, 2);
    await world.run(log.truncateTo(end, { keepCopy: false }));
    await world.stop();
    await world.start();
    log = world.log();
    await putMany(12, 2);
    await compact();
    expect(await recordsOf('gone')).toEqual([]);
  });

  test('does not come back from a batch that has no room for the time of its own marks', async () => {
    const withValueOf = (bytes: number): Buffer =>
      keyedBatch({ baseOffset: 0 }, [
        { key: 'gone', value: '' },
        ...Array.from({ length: 20 }, (_, at) => ({ key: `m${at}`, value: null })),
        { key: 'long', value: 'v'.repeat(bytes) },
      ]);
    const half = limits.maxBatchBytes / 2;
    log.append([withValueOf(half + limits.maxBatchBytes - withValueOf(half).length)]);
    await deleteOne();
    expect(await recordsOf('gone')).toEqual([]);
  });

  test('keeps its mark, and spoils no batch that would pack too well without it', async () => {
    const noise = Array.from({ length: 500 }, (_, at) => at ** 5).join();
    const records = [
      { key: 'gone', value: noise },
      { key: 'long', value: 'v'.repeat(2 * limits.maxBatchBytes) },
    ];
    log.append([keyedBatch({ baseOffset: 0, seal: { codec: gzipCodec } }, records)]);
    await deleteOne();
    const found = decodeBatches(await readWhole(world, log)).flatMap((batch) => batch.records);
    expect(found.slice(0, 3)).toMatchObject([
      { key: 'gone' },
      { key: 'long' },
      { key: 'gone', value: null },
    ]);
  });

  test('keeps its mark while the last pass ended in a segment that is too young again', async () => {
    await put({ key: 'gone', value: null });
    await put({ key: 'long', value: 'v'.repeat(250) });
    const timestamp = world.clock.wall();
    const many = Array.from({ length: 60 }, (_, at) => ({ key: `m${at}`, value: '', timestamp }));
    log.append([keyedBatch({ baseOffset: log.logEndOffset }, many)]);
    await putMany(1, 1);
    log.setHighWatermark(log.logEndOffset);
    // The first pass has no memory for all of that batch, and the second finds it too young.
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.cleaned$/)), hang);
    const request = {
      throttle: new TokenBucket(world.clock, 1e9),
      maxMapBytes: 64 * 24,
      mayDropTombstones: true,
    };
    const compacting = world.directory.compact(keyOf(0), request);
    await world.settle(100);
    const compaction = { minDirtyRatio: 0, minLagMs: 60_000, deleteRetentionMs: 1000 };
    log.configure({ ...world.config, compaction });
    slow.remove();
    expect((await world.run(compacting))?.passes).toBe(1);
    await world.settle(1100);

    const throttle = new TokenBucket(world.clock, 1000);
    world.clock.after(10_000, () => throttle.close());
    const report = await world.run(world.directory.compact(keyOf(0), { ...request, throttle }));
    expect(report).toMatchObject({ kind: 'nothing-due', passes: 0 });
    await world.settle(60_000);
    await compact();
    expect(await recordsOf('gone')).toEqual([]);
  });

  test('goes with all its records in a log that begins anew', async () => {
    await putMany(20, 2);
    await compact();
    // A copy of a leader that has compacted less: the key is there again, and so is its mark.
    await world.run(log.resetTo(offset(0)));
    await deleteOne();
    for (let pass = 0; pass < 2; pass++) {
      await putMany(12, 2);
      await compact();
    }
    expect(await recordsOf('gone')).toEqual([]);
  });
});

describe('a pass that cannot go on', () => {
  beforeEach(() => begin(0, 0));
  const first = `/data/logs/${keyOf(0).topicId}-0/${'0'.repeat(20)}.log`;
  const leftovers = async () => (await world.files()).filter((name) => !name.endsWith('.log'));

  test.each(['open', 'write', 'sync', 'rename'] as const)(
    'for want of room at the %s of its file leaves the log as it was, for the next one',
    async (operation) => {
      await putMany(20, 2);
      const before = await readWhole(world, log);
      world.disk.faults.add(allOf(onOperation(operation), onPath(/cleaned/)), failWith('ENOSPC'));
      expect(await compact()).toMatchObject({ kind: 'no-space', passes: 0 });
      expect(await leftovers()).toEqual([]);
      expect(await readWhole(world, log)).toEqual(before);
      world.disk.faults.clear();
      expect((await compact())?.kind).toBe('done');
      expect(world.fatal).toBeUndefined();
    },
  );

  test.each([
    ['open', 'EMFILE'],
    ['open', 'EACCES'],
    ['rename', 'EPERM'],
  ] as const)('for a refused %s (%s) fails alone, and the node goes on', async (at, errno) => {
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

  test.each([
    ['open', /cleaned$/, 'EROFS'],
    ['rename', /cleaned$/, 'EIO'],
    ['rename', /swap$/, 'ENOSPC'],
  ] as const)('at the %s of %s with %s ends the node', async (operation, path, errno) => {
    await putMany(40, 2);
    await compact();
    await putMany(20, 2);
    world.disk.faults.add(allOf(onOperation(operation), onPath(path)), failWith(errno));
    await expect(compact()).rejects.toMatchObject({ errno });
    expect(world.fatal).toBeDefined();
  });

  test.each([
    ['a flipped bit', () => flipBit(world.disk, first, 8 * 40)],
    ['a file that has lost its batches', () => truncateFile(world.disk, first, 0)],
    [
      'what the disk cannot read',
      () =>
        world.disk.faults.add(allOf(onOperation('read'), onPath(/0{20}\.log$/)), failWith('EIO')),
    ],
  ])('for %s in what was clean names the file, and does not write it anew', async (_, spoil) => {
    await putMany(20, 20);
    await compact();
    await putMany(20, 20);
    spoil();
    const spoiled = Buffer.from(world.disk.file(first).content());
    expect(await compact()).toMatchObject({ kind: 'damaged', damage: { path: first } });
    expect(Buffer.from(world.disk.file(first).content())).toEqual(spoiled);
    expect(await leftovers()).toEqual([]);
    expect(world.fatal).toBeUndefined();
  });
});
