import { describe, expect, test } from 'vitest';
import { formatCheckedFile } from '../../../broker/storage/checked-file.ts';
import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import type { LogConfig } from '../../../broker/storage/log-config.ts';
import { type LogKey, logName } from '../../../broker/storage/log-key.ts';
import { clusterId, nodeId, storageId } from '../../../proto/model/ids.ts';
import { brokerEpoch, offset } from '../../../proto/model/offset.ts';
import { MemoryDisk } from '../../support/runtime/memory-disk.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const identity = {
  clusterId: clusterId('00000000-0000-4000-8000-00000000000a'),
  nodeId: nodeId(3),
  storageId: storageId('00000000-0000-4000-8000-00000000000b'),
};

describe('a data directory', () => {
  test('keeps its identity, and refuses another node and another cluster', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    expect(first.identity).toBeUndefined();
    await first.format(identity);
    await first.release();

    const again = await DataDirectory.open(disk.mount(), '/data');
    expect(again.identity).toEqual(identity);
    expect(() => again.assertIdentity(identity.clusterId, nodeId(4))).toThrow(
      /belongs to node 3, not 4.*--data and --node-id.*empty directory/,
    );
    const other = clusterId('00000000-0000-4000-8000-00000000000c');
    expect(() => again.assertIdentity(other, identity.nodeId)).toThrow(/belongs to cluster/);
  });

  test('is there after a power loss, also where the directories above it were made with it', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/srv/highwater/data');
    await first.format(identity);
    disk.crash(new SeededRandom(1), 'drop');
    const again = await DataDirectory.open(disk.mount(), '/srv/highwater/data');
    expect(again.identity).toEqual(identity);
  });

  const whole = formatCheckedFile({ format: 1, ...identity });
  test.each([
    ['of a later format', formatCheckedFile({ format: 2, owner: 3 }), 'UNSUPPORTED_VERSION'],
    ['with a changed digit', whole.replace('"nodeId": 3', '"nodeId": 2'), 'DAMAGED_LOG'],
    ['that is empty', '', 'DAMAGED_LOG'],
    ['that names no node', formatCheckedFile({ format: 1, ...identity, nodeId: 0 }), 'DAMAGED_LOG'],
  ])('is refused with an identity %s, and not kept locked', async (_, text, code) => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await first.format(identity);
    await first.release();
    disk.replaceContent('/data/identity', Buffer.from(text));
    await expect(DataDirectory.open(disk.mount(), '/data')).rejects.toMatchObject({ code });
    disk.replaceContent('/data/identity', Buffer.from(whole));
    expect((await DataDirectory.open(disk.mount(), '/data')).identity).toEqual(identity);
  });

  test('is held by one process at a time', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await expect(DataDirectory.open(disk.mount(), '/data')).rejects.toThrow(/Another process/);
    await first.release();
    await DataDirectory.open(disk.mount(), '/data');
  });

  test('says who stopped it cleanly until somebody begins to use it, and nothing after a crash', async () => {
    const disk = new MemoryDisk();
    const first = await DataDirectory.open(disk.mount(), '/data');
    await first.markCleanShutdown({ brokerEpoch: brokerEpoch(7) });
    await first.release();
    const second = await DataDirectory.open(disk.mount(), '/data');
    expect(second.cleanShutdown).toEqual({ brokerEpoch: 7 });
    await second.release();
    const third = await DataDirectory.open(disk.mount(), '/data');
    expect(third.cleanShutdown).toEqual({ brokerEpoch: 7 });
    await third.clearCleanShutdown();
    disk.killProcess();
    expect((await DataDirectory.open(disk.mount(), '/data')).cleanShutdown).toBeUndefined();
  });
});

describe('a log directory', () => {
  test('holds no file and no timer for logs at rest, and starts without looking at them', async () => {
    const world = new LogWorld();
    world.limits = { maxIdleHandles: 0, checkpointMs: 50 };
    await world.start();
    const keys = Array.from({ length: 300 }, (_, at) => keyOf(at));
    const logs = await world.run(world.directory.create(keys));
    for (const log of logs) log.append([batch({ baseOffset: 0 })]);
    await world.settle(10_000);
    expect(world.time.isIdle).toBe(true);
    await world.stop();

    const opens = world.disk.countOf('open');
    const stats = world.disk.countOf('stat');
    await world.start();
    expect(world.disk.countOf('open') - opens).toBeLessThan(10);
    expect(world.disk.countOf('stat') - stats).toBeLessThan(10);
    expect([...world.directory.keys()]).toHaveLength(300);
    expect(world.log(299).logEndOffset).toBe(1);
    await world.settle(10_000);
    expect(world.time.isIdle).toBe(true);
  });

  test('goes on in the segment of a log that was at rest, and after a start', async () => {
    const world = new LogWorld();
    world.limits = { checkpointMs: 50 };
    await world.start();
    await world.create();
    for (let at = 0; at < 3; at++) {
      world.log().append([batch({ baseOffset: at })]);
      await world.settle(10_000);
      expect(world.time.isIdle).toBe(true);
    }
    await world.stop();
    await world.start();
    world.log().append([batch({ baseOffset: 3 })]);
    await world.settle(10_000);
    expect(await world.run(world.files())).toHaveLength(1);
  });

  test('reports a folder that no record knows, and leaves it alone', async () => {
    const world = new LogWorld();
    await world.start();
    await world.stop();
    const stray = '00000000-0000-4000-8000-0000000000ff-3';
    const fs = world.disk.mount(world.time.clock);
    await world.run(fs.makeDirectory(`/data/logs/${stray}`));
    await world.start();
    expect(world.directory.strays).toEqual([stray]);
    const left = await world.run(world.disk.mount(world.time.clock).list('/data/logs'));
    expect(left).toEqual([stray]);
  });

  test('sets such a folder aside where a log is to be made, and only then', async () => {
    const world = new LogWorld();
    await world.start();
    (await world.create()).append([batch({ baseOffset: 0, payload: 100 })]);
    await world.stop();
    // Whoever lost the records, as a repair of the file system may, keeps the segments.
    await world.run(world.stores.mount(world.time.clockFor('hand')).wipe('/data/meta'));
    await world.start();
    expect(world.directory.strays).toEqual([logName(keyOf(0))]);
    (await world.create()).append([batch({ baseOffset: 0, payload: 200 })]);
    await world.settle();
    const again = world.run(world.directory.create([keyOf(0)]));
    await expect(again).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });

    const name = '00000000000000000000.log';
    const aside = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
    expect(aside).toHaveLength(1);
    const [old, made] = [`quarantine/${aside[0]}`, `logs/${logName(keyOf(0))}`];
    expect(world.disk.file(`/data/${old}/${name}`).size).toBeLessThan(200);
    expect(world.disk.file(`/data/${made}/${name}`).size).toBeGreaterThan(200);
  });

  test('sets a log aside without losing a byte of it', async () => {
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

  test('keeps the storage stamp over a crash', async () => {
    const world = new LogWorld();
    await world.start();
    await world.run(world.directory.renewStorageStamp(Buffer.from('stamp 7')));
    await world.crash();
    expect(world.directory.storageStamp?.toString()).toBe('stamp 7');
  });

  test('knows which logs may have gone with the page cache, until they are used again', async () => {
    const world = new LogWorld();
    const atOs: LogConfig = { ...world.config, flush: 'os' };
    const suspects = (): LogKey[] => world.directory.damagedLogs(true);
    await world.start();
    const logs = [await world.create(0), await world.create(1), await world.create(2)];
    for (const log of logs.slice(1)) log.configure(atOs);
    for (const log of logs) log.append([batch({ baseOffset: 0 })]);
    await world.settle();
    // That it is at flush=ack now has flushed nothing.
    logs[2]?.configure(world.config);
    await world.run(world.directory.checkpoint());
    world.powerLoss(new SeededRandom(1), 'drop');
    for (const _ of ['a start', 'another one before anybody was told']) {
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

  test('knows it also of a log that went to flush=os while it was written, and back since', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    log.append([batch({ baseOffset: 0 })]);
    await world.settle();
    log.configure({ ...world.config, flush: 'os' });
    log.append([batch({ baseOffset: 1 })]);
    await world.settle();
    expect(log.storedEnd).toBe(2);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.damagedLogs(true)).toEqual([keyOf(0)]);
    expect(world.log().logEndOffset).toBe(1);
  });

  test('drops old segments below the watermark, finds timestamps, and opens nothing for nothing', async () => {
    const world = new LogWorld();
    const now = world.time.clock.wall();
    world.config = { ...world.config, segmentBytes: 1000, retentionMs: 10_000 };
    await world.start();
    const log = await world.create();
    for (let at = 0; at < 20; at++) {
      log.append([batch({ baseOffset: at, payload: 400, timestamp: now - 20_000 + at * 1000 })]);
    }
    await world.settle();
    expect(await world.run(log.findTimestamp(now - 14_500))).toMatchObject({ baseOffset: 6 });
    if (world.directory.mayExpire(keyOf(0))) await world.run(world.log().applyRetention());
    expect(log.logStartOffset).toBe(0);
    log.setHighWatermark(offset(20));
    if (world.directory.mayExpire(keyOf(0))) await world.run(world.log().applyRetention());
    expect(log.logStartOffset).toBe(10);
    await world.settle(60_000);
    if (world.directory.mayExpire(keyOf(0))) await world.run(world.log().applyRetention());
    expect(log.logStartOffset).toBe(20);
    log.append([batch({ baseOffset: 20 })]);
    await world.stop();
    await world.start();
    expect(world.log()).toMatchObject({ logStartOffset: 20, logEndOffset: 21 });
  });
});
