/** What is kept about a segment beside it, its index and its age, is never believed for other bytes. */
import { expect, test } from 'vitest';
import { defaultLogConfig } from '../../../broker/storage/log-config.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
} from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const restMs = 15_000;
/** Of one length in all, and the second batch begins elsewhere. */
const before = [100_000, 200_000];
const after = [200_000, 100_000];

async function append(world: LogWorld, payloads: readonly number[], timestamp = 1): Promise<void> {
  for (const payload of payloads) {
    world.log().append([batch({ baseOffset: world.log().logEndOffset, payload, timestamp })]);
    await world.settle();
  }
}

/** A log at rest, with `before` in its first segment; what is appended next begins another. */
async function rested(timestamp = 1): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { tailCacheBytes: 0 };
  world.config = { ...defaultLogConfig, segmentBytes: 301_000, retentionMs: 60_000 };
  await world.start();
  await world.create();
  await append(world, before, timestamp);
  await world.settle(restMs);
  return world;
}

async function readSecond(world: LogWorld): Promise<number> {
  return (await world.log().read({ from: offset(1), upTo: offset(2), maxBytes: 1 })).endOffset;
}

async function readsForSecond(world: LogWorld): Promise<number> {
  const reads = world.disk.countOf('read');
  await world.run(readSecond(world));
  return world.disk.countOf('read') - reads;
}

test('a power loss right behind a clean stop does not bring back the index of what was cut', async () => {
  const world = await rested();
  await world.stop();
  await world.start();
  await world.run(world.log().truncateTo(offset(0), { keepCopy: false }));
  await append(world, after);
  await world.run(world.directory.close({ brokerEpoch: undefined }));
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(await world.run(readSecond(world))).toBe(2);
});

test.each(['works', 'fails'])(
  'a start that fails leaves no index of what was missing, where their store %s',
  async (store) => {
    const world = await rested();
    // Without any folder a start is refused at once.
    await world.appendSingly(await world.create(1), 1, 10);
    await world.stop();
    await world.disk.mount(world.clock).removeTree(`/data/logs/${logName(keyOf(0))}`);
    // The second look at the folders is the last step of a start.
    const atLast = allOf(onOperation('list'), onPath(/logs$/), nth(2));
    world.disk.faults.add(atLast, failWith('EMFILE'));
    if (store === 'fails')
      world.stores.faults.add(allOf(onPath(/index$/), nth(1)), failWith('EIO'));
    await expect(world.start()).rejects.toThrow();
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    await append(world, after);
    await world.settle(restMs);
    expect(await world.run(readSecond(world))).toBe(2);
  },
);

test('a slow reader of a deleted log leaves no index to the log that is made in its place', async () => {
  const world = await rested();
  await append(world, [2_000]);
  await world.settle(restMs);
  await world.crash();
  // The first read is of the head of the last segment.
  const slow = world.disk.faults.add(allOf(onOperation('read'), nth(2)), hang);
  const reading = readSecond(world).catch(() => undefined);
  await world.settle();
  await world.run(world.directory.delete([keyOf(0)]));
  await world.create();
  await append(world, after);
  slow.remove();
  await world.run(reading);
  await world.settle(restMs);
  expect(await world.run(readSecond(world))).toBe(2);
});

test('an index that takes longer to read than a log to come to rest is not read again', async () => {
  const world = await rested();
  await world.crash();
  const slow = world.disk.faults.add(allOf(onOperation('read'), nth(2)), hang);
  const reading = readSecond(world);
  await world.settle(restMs);
  slow.remove();
  await world.run(reading);
  await world.settle(restMs);
  expect(world.time.isIdle).toBe(true);
  expect(await readsForSecond(world)).toBe(await readsForSecond(await rested()));
});

test('after a crash retention does not wait for the time of a segment that was deleted', async () => {
  const farAheadMs = 2 ** 50;
  const world = await rested(farAheadMs);
  await append(world, [2_000], world.clock.wall());
  world.log().setHighWatermark(offset(3));
  await world.settle(restMs);
  await world.run(world.log().deleteRecords(offset(2)));
  await world.crash();
  await append(world, [100], world.clock.wall());
  await world.settle(2 * world.config.retentionMs);
  expect(world.directory.mayExpire(keyOf(0))).toBe(true);
});

test('nor for that of a log that has begun anew', async () => {
  const world = await rested(2 ** 50);
  await world.run(world.log().resetTo(offset(10)));
  await append(world, [100], world.clock.wall());
  await world.crash();
  await world.settle(2 * world.config.retentionMs);
  expect(world.directory.mayExpire(keyOf(0))).toBe(true);
});

test('an index that was read on a full disk is not written to it', async () => {
  const world = await rested();
  await append(world, [2_000]);
  await world.settle(restMs);
  world.disk.capacityBytes = world.disk.usedBytes + 100_000;
  await world.crash();
  world.stores.faults.add(onPath(/index$/), failWith('ENOSPC'));
  expect(await world.run(readSecond(world))).toBe(2);
  await world.settle(restMs);
  expect(world.fatal).toBeUndefined();
});

test('a search by time passes over very many segments unread, and leaves turns to the lease', async () => {
  const world = await rested();
  world.log().configure({ ...world.config, segmentBytes: 100 });
  await append(world, Array<number>(300).fill(100));
  await world.settle(restMs);
  await world.run(readSecond(world));
  const reads = world.disk.countOf('read');
  const order: string[] = [];
  const search = world.log().findTimestamp(2);
  world.clock.soon(() => order.push('other work'));
  expect(await world.run(search.finally(() => order.push('searched')))).toBeUndefined();
  expect([order, world.disk.countOf('read')]).toEqual([['other work', 'searched'], reads]);
});

test('a kept index that begins in the middle of its segment hides no younger record before that', async () => {
  const world = await rested(50);
  await world.stop();
  await world.run(world.stores.mount(world.clock).wipe('/data/index'));
  await world.start();
  await append(world, [100, 200_000]);
  await world.settle(restMs);
  expect(await world.run(world.log().findTimestamp(50))).toMatchObject({ baseOffset: 0 });
});
