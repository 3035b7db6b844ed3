import { describe, expect, it } from 'vitest';
import type { LogConfig } from '../../../broker/storage/log-config.ts';
import { maxConcurrentLoads } from '../../../broker/storage/log-context.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { LogChanges, logTables } from '../../../broker/storage/log-store.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  slowBy,
} from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const otherKeys = Array.from({ length: maxConcurrentLoads }, (_, at) => keyOf(at + 1));

const manyKeys = Array.from({ length: 3 * maxConcurrentLoads }, (_, partition) => keyOf(partition));
const unloadMs = 15_000;

/** Returns while a write that hit a full disk is being removed from its file. */
async function duringWriteRollback(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 600 };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 3, 200);
  world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC'));
  world.disk.faults.add(onOperation('truncate'), slowBy(100));
  log.append([batch({ baseOffset: 3 })]);
  await world.settle();
  return world;
}

/** Many loaded logs with the given number of batches each. */
async function activeLogs(batches: number): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  await world.run(world.directory.create(manyKeys));
  for (let at = 0; at < batches; at++) await world.appendToEach(manyKeys, at);
  return world;
}

function storedEnds(world: LogWorld): Set<number> {
  return new Set(manyKeys.map(({ partition }) => world.log(partition).storedEnd));
}

describe('a log folder without metadata', () => {
  it('becomes a damaged log with all its records', async () => {
    const world = new LogWorld();
    await world.start();
    (await world.create()).append([batch({ baseOffset: 0, payload: 100 })]);
    await world.stop();
    // Lose the metadata but keep the segments, as a file system repair might.
    await world.run(world.stores.mount(world.time.clockFor('test')).wipe('/data/meta'));
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
    expect(world.log().logEndOffset).toBe(1);
    const again = world.run(world.directory.create([keyOf(0)]));
    await expect(again).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
  });
});

describe('LogDirectory.quarantine', () => {
  it('durably moves the log with all its accepted batches', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    const bytes = batch({ baseOffset: 0, payload: 100 });
    log.append([bytes]);
    const path = await world.run(world.directory.quarantine(keyOf(0)));
    expect(world.directory.get(keyOf(0))).toBeUndefined();
    world.powerLoss(new SeededRandom(1), 'drop');
    const content = world.disk.file(`${path}/00000000000000000000.log`);
    expect(content.size).toBe(bytes.length);
  });
});

describe('the stamp that detects a restored copy of a data directory', () => {
  it('survives a crash', async () => {
    const world = new LogWorld();
    await world.start();
    await world.run(world.directory.renewStorageStamp(Buffer.from('stamp 7')));
    await world.crash();
    expect(world.directory.storageStamp?.toString()).toBe('stamp 7');
  });
});

describe('LogDirectory.damagedLogs', () => {
  it('lists logs that skip fsync (flush=os) after a power loss, until they are used again', async () => {
    const world = new LogWorld();
    const osFlushConfig: LogConfig = { ...world.config, flush: 'os' };
    const suspects = (): TopicIdPartition[] => world.directory.damagedLogs(true);
    await world.start();
    const logs = [await world.create(0), await world.create(1), await world.create(2)];
    for (const log of logs.slice(1)) log.metadata.configure(osFlushConfig);
    for (const log of logs) log.append([batch({ baseOffset: 0 })]);
    await world.settle();
    // Switching back to flush=ack does not flush the earlier batch.
    logs[2]?.metadata.configure(world.config);
    await world.run(world.directory.checkpoint());
    world.powerLoss(new SeededRandom(1), 'drop');
    for (const _ of ['a start', 'another start before the loss is reported']) {
      await world.start();
      expect(suspects()).toEqual([keyOf(1), keyOf(2)]);
      expect(world.directory.damagedLogs()).toEqual([]);
      world.kill();
    }
    await world.start();
    world.log(1);
    await world.settle(10_000);
    expect(suspects()).toEqual([keyOf(2)]);
  });

  it('lists a log that switched to flush=os while active, even if the topic has switched back', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    log.append([batch({ baseOffset: 0 })]);
    await world.settle();
    log.metadata.configure({ ...world.config, flush: 'os' });
    log.append([batch({ baseOffset: 1 })]);
    await world.settle();
    expect(log.storedEnd).toBe(2);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.damagedLogs(true)).toEqual([keyOf(0)]);
    expect(world.log().logEndOffset).toBe(1);
  });
});

describe('LogDirectory.delete', () => {
  it('rejects reads through a stale reference and leaves a recreated log intact', async () => {
    const world = new LogWorld();
    await world.start();
    const old = await world.create();
    old.append([0, 1].map((baseOffset) => batch({ baseOffset, payload: 100 })));
    await world.settle();
    old.setHighWatermark(offset(2));
    const stored = world.log();
    const deleting = world.directory.delete([keyOf(0)]);
    expect(world.directory.get(keyOf(0))).toBeUndefined();
    await world.run(deleting);
    const recreated = await world.create();
    recreated.append([0, 1, 2].map((baseOffset) => batch({ baseOffset, payload: 200 })));
    await world.settle();
    const request = { from: offset(0), maxBytes: 10, upTo: offset(1) };
    const late = Promise.resolve().then(() => stored.read(request));
    await expect(world.run(late)).rejects.toBeInstanceOf(HighwaterError);
    await world.stop();
    await world.start();
    expect(world.log().logEndOffset).toBe(3);
    const whole = world.log().read({ from: offset(0), maxBytes: 10_000, upTo: offset(3) });
    expect((await world.run(Promise.resolve(whole))).endOffset).toBe(3);
  });

  it('removes the files of all given logs and no others', async () => {
    const world = new LogWorld();
    await world.start();
    for (const partition of [0, 1, 2]) {
      const log = await world.create(partition);
      log.append([batch({ baseOffset: 0, payload: 100 })]);
      await world.run(log.checkpoints.flush());
    }
    await world.run(world.directory.delete([keyOf(0), keyOf(2)]));
    await world.crash();
    expect([...world.directory.keys()]).toEqual([keyOf(1)]);
    expect(world.log(1).logEndOffset).toBe(1);
    const logs = await world.run(world.disk.mount(world.clock).list('/data/logs'));
    expect(logs).toEqual([logName(keyOf(1))]);
  });

  it.each([
    ['a producer replay', true],
    ['a checkpoint', false],
  ])('is not fatal while %s is waiting for the log to load', async (_, hasLostSnapshot) => {
    const world = new LogWorld();
    world.limits = { checkpointMs: 100 };
    await world.start();
    const keys = [keyOf(0), ...otherKeys];
    await world.run(world.directory.create(keys));
    await world.appendToEach(keys, 0);
    await world.stop();
    if (hasLostSnapshot) {
      const options = { durability: 'synced', tables: logTables } as const;
      const meta = await world.stores.mount().open('/data/meta', options);
      await meta.commit(new LogChanges().truncateProducers(keyOf(0), 0).list);
    }
    await world.start();

    const slow = world.disk.faults.add(onOperation('list'), hang);
    await world.appendToEach(otherKeys, 1);
    await world.appendToEach([keyOf(0)], 1);
    await world.settle(200);
    const deleting = world.directory.delete([keyOf(0)]);
    slow.remove();
    await world.run(deleting);
    await world.settle();
    expect(world.fatal).toBeUndefined();
  });

  it('is not fatal while a failed write is being rolled back', async () => {
    const world = await duringWriteRollback();
    await world.run(world.directory.delete([keyOf(0)]));
    await world.settle(1_000);
    expect(world.fatal).toBeUndefined();
  });

  it('stops checkpointing a log that was deleted during a flush', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), slowBy(100));
    log.append([batch({ baseOffset: 0 })]);
    await world.settle();
    await world.run(world.directory.checkpoint());
    await world.run(world.directory.delete([keyOf(0)]));
    await world.settle(60_000);
    expect(world.time.pendingCount).toBe(0);
  });

  it('yields to the event loop when deleting many logs', async () => {
    const world = new LogWorld();
    await world.start();
    const keys = Array.from({ length: 300 }, (_, partition) => keyOf(partition));
    const logs = await world.run(world.directory.create(keys));
    const closed = (): number =>
      logs.filter((log) => log.capacity.checkAppend(1) === 'CLOSED').length;
    const closedByNextTick = new Promise<number>((resolve) =>
      world.clock.soon(() => resolve(closed())),
    );
    await world.run(world.directory.delete(keys));
    expect(await world.run(closedByNextTick)).toBeLessThan(keys.length / 2);
    expect(closed()).toBe(keys.length);
  });
});

describe('LogDirectory.close', () => {
  it('leaves no I/O running when a failed write was being rolled back', async () => {
    const world = await duringWriteRollback();
    world.disk.faults.add(allOf(onOperation('sync', 'read'), onPath(/\.log$/)), slowBy(100));
    await world.run(world.directory.close({ brokerEpoch: undefined }));
    const opened = world.disk.countOf('open');
    await world.settle(1_000);
    expect(world.fatal).toBeUndefined();
    expect(world.disk.countOf('open')).toBe(opened);
    await world.crash();
    expect(world.log().logEndOffset).toBe(3);
  });
});

describe('LogDirectory with many logs', () => {
  it('limits how many logs load concurrently', async () => {
    const world = await activeLogs(1);
    await world.settle(unloadMs);
    const lists = world.disk.faults.add(onOperation('list'), hang);
    await world.appendToEach(manyKeys, 1);
    expect(lists.hitCount).toBe(maxConcurrentLoads);
    lists.remove();
    await world.settle();
    expect(storedEnds(world)).toEqual(new Set([2]));
  });

  it('needs only a few directory fsyncs to make many new log folders durable', async () => {
    const world = await activeLogs(0);
    const flushes = world.disk.faults.add(
      allOf(onOperation('sync-directory'), onPath(/\/logs$/)),
      slowBy(0),
    );
    // The second group is created after the sync that covered the first.
    for (const group of [
      manyKeys.slice(0, maxConcurrentLoads),
      manyKeys.slice(maxConcurrentLoads),
    ]) {
      await world.appendToEach(group, 0);
      await world.settle(unloadMs);
    }
    expect(flushes.hitCount).toBeLessThanOrEqual(4);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([]);
    expect(storedEnds(world)).toEqual(new Set([1]));
  });

  it('replays the journal with one write per log', { tags: 'slow' }, async () => {
    const world = await activeLogs(20);
    world.powerLoss(new SeededRandom(1), 'drop');
    const writes = world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), slowBy(0));
    await world.start();
    // The second write per log comes from recovery, which rewrites what it verifies.
    expect(writes.hitCount).toBe(2 * manyKeys.length);
    expect(storedEnds(world)).toEqual(new Set([20]));
  });

  it('batches metadata writes when unloading idle logs whose flushes finish one by one', async () => {
    const world = await activeLogs(1);
    world.disk.faults.add(onOperation('sync'), slowBy(1));
    await world.run(world.directory.checkpoint());
    // Commits issued at the same time share one flush of the store.
    const times: number[] = [];
    world.stores.faults.add(({ path }) => {
      if (path.endsWith('/meta')) times.push(world.clock.now());
      return false;
    }, hang);
    await world.run(world.directory.checkpoint());
    expect(times).toHaveLength(manyKeys.length);
    expect(new Set(times).size).toBeLessThanOrEqual(4);
  });

  it('has no writes in flight when startup fails', async () => {
    const world = await activeLogs(2);
    world.powerLoss(new SeededRandom(1), 'drop');
    const onLogs = allOf(onOperation('write'), onPath(/\.log$/));
    const writes = world.disk.faults.add(onLogs, slowBy(1));
    world.disk.faults.add(allOf(onLogs, nth(1)), failWith('ENOSPC'));
    await expect(world.start()).rejects.toMatchObject({ code: 'DISK_FULL' });
    const { hitCount } = writes;
    await world.settle(unloadMs);
    expect(writes.hitCount).toBe(hitCount);
  });

  it('has no flushes in flight when close fails', async () => {
    const world = await activeLogs(1);
    world.disk.faults.add(allOf(onOperation('sync'), nth(1)), failWith('EIO'));
    world.disk.faults.add(onOperation('sync'), slowBy(1));
    const names = world.disk.faults.add(onOperation('sync-directory'), slowBy(1));
    await expect(world.stop()).rejects.toThrow('EIO');
    const { hitCount } = names;
    await world.settle(unloadMs);
    expect(names.hitCount).toBe(hitCount);
  });

  it('does not mistake a long flush round for a hung disk', async () => {
    const world = new LogWorld();
    world.limits = { stalledMs: 1_000, journalFileBytes: 0, checkpointMs: 60_000 };
    await world.start();
    await world.run(world.directory.create(manyKeys));
    await world.appendToEach(manyKeys, 0);
    world.disk.faults.add(onOperation('sync'), slowBy(200));
    await world.appendToEach(manyKeys, 1);
    await world.settle(2_500);
    expect(storedEnds(world)).toEqual(new Set([1, 2]));
    await world.settle(unloadMs);
    expect(world.fatal).toBeUndefined();
    expect(storedEnds(world)).toEqual(new Set([2]));
  });

  it('treats a hung journal flush as fatal', async () => {
    const world = await activeLogs(1);
    world.disk.faults.add(allOf(onOperation('sync'), onPath(/journal$/)), hang);
    await world.appendToEach(manyKeys, 1);
    await world.settle(2 * unloadMs);
    expect(world.fatal).toMatchObject({ code: 'STORAGE_ERROR' });
  });

  it('yields to the event loop while unloading logs that were only read', async () => {
    const world = await activeLogs(1);
    await world.settle(unloadMs);
    await world.run(
      Promise.all(manyKeys.map(({ partition }) => world.log(partition).findTimestamp(0))),
    );
    const order: string[] = [];
    world.clock.soon(() => order.push('other work'));
    await world.run(world.directory.checkpoint().then(() => order.push('unloaded')));
    expect(order).toEqual(['other work', 'unloaded']);
  });
});
