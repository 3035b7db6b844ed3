/** What many logs that wake, rest, recover or close at once ask of the disk: they share, and take turns. */
import { expect, test } from 'vitest';
import { maxConcurrentLoads } from '../../../broker/storage/log-context.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  slowBy,
} from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { keyOf, LogWorld } from './log-world.ts';

const keys = Array.from({ length: 3 * maxConcurrentLoads }, (_, partition) => keyOf(partition));
const restMs = 15_000;

/** Logs with so many batches each, which have not come to rest. */
async function written(batches: number): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  await world.run(world.directory.create(keys));
  for (let at = 0; at < batches; at++) await world.appendToEach(keys, at);
  return world;
}

function storedEnds(world: LogWorld): Set<number> {
  return new Set(keys.map(({ partition }) => world.log(partition).storedEnd));
}

test('logs that wake at once are opened a few at a time, and all in the end', async () => {
  const world = await written(1);
  await world.settle(restMs);
  const lists = world.disk.faults.add(onOperation('list'), hang);
  await world.appendToEach(keys, 1);
  expect(lists.hitCount).toBe(maxConcurrentLoads);
  lists.remove();
  await world.settle();
  expect(storedEnds(world)).toEqual(new Set([2]));
});

test('new logs share the flushes of their names, and are there after a power loss', async () => {
  const world = await written(0);
  const flushes = world.disk.faults.add(
    allOf(onOperation('sync-directory'), onPath(/\/logs$/)),
    slowBy(0),
  );
  // The later ones are made behind the flush that served the earlier ones.
  for (const some of [keys.slice(0, maxConcurrentLoads), keys.slice(maxConcurrentLoads)]) {
    await world.appendToEach(some, 0);
    await world.settle(restMs);
  }
  expect(flushes.hitCount).toBeLessThanOrEqual(4);
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.directory.damagedLogs()).toEqual([]);
  expect(storedEnds(world)).toEqual(new Set([1]));
});

test('what the journal holds of a log is redone in one write', async () => {
  const world = await written(20);
  world.powerLoss(new SeededRandom(1), 'drop');
  const writes = world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), slowBy(0));
  await world.start();
  // The other one is recovery's, which writes again what it has checked.
  expect(writes.hitCount).toBe(2 * keys.length);
  expect(storedEnds(world)).toEqual(new Set([20]));
});

test('logs that come to rest commit together, however their flushes end', async () => {
  const world = await written(1);
  world.disk.faults.add(onOperation('sync'), slowBy(1));
  await world.run(world.directory.checkpoint());
  // The store makes one flush of the commits that it is given at one time.
  const times: number[] = [];
  world.stores.faults.add(({ path }) => {
    if (path.endsWith('/meta')) times.push(world.clock.now());
    return false;
  }, hang);
  await world.run(world.directory.checkpoint());
  expect(times).toHaveLength(keys.length);
  expect(new Set(times).size).toBeLessThanOrEqual(4);
});

test('a start that fails in one log has let go of the disk when it says so', async () => {
  const world = await written(2);
  world.powerLoss(new SeededRandom(1), 'drop');
  const onLogs = allOf(onOperation('write'), onPath(/\.log$/));
  const writes = world.disk.faults.add(onLogs, slowBy(1));
  world.disk.faults.add(allOf(onLogs, nth(1)), failWith('ENOSPC'));
  await expect(world.start()).rejects.toMatchObject({ code: 'DISK_FULL' });
  const { hitCount } = writes;
  await world.settle(restMs);
  expect(writes.hitCount).toBe(hitCount);
});

test('a close that fails in one log says so when the flushes of the others have ended', async () => {
  const world = await written(1);
  world.disk.faults.add(allOf(onOperation('sync'), nth(1)), failWith('EIO'));
  world.disk.faults.add(onOperation('sync'), slowBy(1));
  const names = world.disk.faults.add(onOperation('sync-directory'), slowBy(1));
  await expect(world.stop()).rejects.toThrow('EIO');
  const { hitCount } = names;
  await world.settle(restMs);
  expect(names.hitCount).toBe(hitCount);
});

test('a round of flushes that takes longer than a disk may hang does not end the node, while each is answered', async () => {
  const world = new LogWorld();
  world.limits = { stalledMs: 1_000, journalFileBytes: 0, checkpointMs: 60_000 };
  await world.start();
  await world.run(world.directory.create(keys));
  await world.appendToEach(keys, 0);
  world.disk.faults.add(onOperation('sync'), slowBy(200));
  await world.appendToEach(keys, 1);
  await world.settle(2_500);
  expect(storedEnds(world)).toEqual(new Set([1, 2]));
  await world.settle(restMs);
  expect(world.fatal).toBeUndefined();
  expect(storedEnds(world)).toEqual(new Set([2]));
});

test('a flush of the journal that hangs ends the node', async () => {
  const world = await written(1);
  world.disk.faults.add(allOf(onOperation('sync'), onPath(/journal$/)), hang);
  await world.appendToEach(keys, 1);
  await world.settle(2 * restMs);
  expect(world.fatal).toMatchObject({ code: 'STORAGE_ERROR' });
});

test('logs that were only read come to rest over several turns, though no commit is waited for', async () => {
  const world = await written(1);
  await world.settle(restMs);
  await world.run(Promise.all(keys.map(({ partition }) => world.log(partition).findTimestamp(0))));
  const order: string[] = [];
  world.clock.soon(() => order.push('other work'));
  await world.run(world.directory.checkpoint().then(() => order.push('at rest')));
  expect(order).toEqual(['other work', 'at rest']);
});
