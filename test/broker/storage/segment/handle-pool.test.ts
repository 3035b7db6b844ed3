import { describe, expect, it } from 'vitest';
import { logName } from '../../../../broker/storage/log-key.ts';
import { HandlePool } from '../../../../broker/storage/segment/handle-pool.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { MemoryDisk } from '../../../../tools/testing/virtual/memory-disk.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import {
  allOf,
  hang,
  nth,
  onOperation,
  onPath,
  slowBy,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

async function uncachedWorld(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1000 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  return world;
}

describe('HandlePool', () => {
  it('creates a file even when a concurrent open of it fails with ENOENT', async () => {
    const pool = new HandlePool(new MemoryDisk().mount(), 10);
    const opening = pool.lease('/a.log', 'write');
    const creating = pool.lease('/a.log', 'create');
    await expect(opening).rejects.toMatchObject({ errno: 'ENOENT' });
    expect(await (await creating).handle.size()).toBe(0);
  });
});

describe('reusing the path of a file that was deleted during a read', () => {
  it('keeps a segment that is rewritten after a truncation overlapped a timestamp lookup', async () => {
    const world = await uncachedWorld();
    const log = await world.create();
    const copyFrom = async (first: number): Promise<void> => {
      for (let at = first; at < 8; at++) {
        log.append([batch({ baseOffset: at, payload: 400, timestamp: at + 1 })]);
        await world.settle();
      }
    };
    await copyFrom(0);
    const before = await world.run(world.files());
    const removal = world.disk.faults.add(allOf(onOperation('remove'), onPath(/04\.log$/)), hang);
    const truncation = log.truncation.truncateTo(offset(3), { keepCopy: false });
    await world.settle();
    expect(removal.hitCount).toBe(1);
    const lookup = log.findTimestamp(5).catch(() => undefined);
    await world.settle();
    removal.remove();
    await world.run(truncation);
    await lookup;
    await copyFrom(3);
    expect(log.storedEnd).toBe(8);
    expect(await world.run(world.files())).toEqual(before);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log().logEndOffset).toBe(8);
  });

  it('keeps the records of a recreated log', async () => {
    const world = await uncachedWorld();
    (await world.create()).append([batch({ baseOffset: 0, payload: 100 })]);
    await world.settle(20_000);
    const slowRead = world.disk.faults.add(allOf(onOperation('read'), onPath(/\.log$/)), hang);
    const request = { from: offset(0), maxBytes: 1000, upTo: offset(1) };
    const reading = Promise.resolve(world.log().read(request)).catch(() => undefined);
    await world.settle();
    expect(slowRead.hitCount).toBe(1);
    const slowCommit = world.stores.faults.add(onOperation('commit'), hang);
    const deleting = world.directory.delete([keyOf(0)]);
    await world.settle();
    slowRead.remove();
    await world.settle();
    slowCommit.remove();
    await world.run(deleting);
    await reading;

    const recreated = await world.create();
    recreated.append([batch({ baseOffset: 0, payload: 200 })]);
    await world.settle();
    expect(recreated.storedEnd).toBe(1);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log().logEndOffset).toBe(1);
  });

  it('keeps the files of a recreated log when a reader was still loading the old one', async () => {
    const world = await uncachedWorld();
    await world.appendSingly(await world.create(), 4, 600);
    await world.stop();
    await world.start();
    const folder = new RegExp(`${logName(keyOf(0))}$`);
    world.disk.faults.add(allOf(onOperation('list'), onPath(folder), nth(1)), slowBy(1_000));
    const request = { from: offset(0), maxBytes: 1000, upTo: offset(4) };
    const reading = Promise.resolve(world.log().read(request)).catch(() => undefined);
    await world.settle();
    await world.run(world.directory.delete([keyOf(0)]));
    const recreated = await world.create();
    await world.appendSingly(recreated, 10, 600);
    const files = await world.run(world.files());
    expect(files.length).toBeGreaterThan(4);
    await world.settle(2_000);
    await reading;
    expect(await world.run(world.files())).toEqual(files);
  });
});
