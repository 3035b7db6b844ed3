/** The reserve is for the commits of the node: what its own logs take never eats into it (rule B5.3). */
import { expect, test } from 'vitest';
import type { LogConfig } from '../../../broker/storage/log-config.ts';
import { offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { allOf, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyedBatch } from './cleaner/keyed-batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const reserveBytes = 100_000;

async function withLogs(count: number, config: Partial<LogConfig> = {}) {
  const world = new LogWorld();
  world.config = { ...world.config, ...config };
  world.limits = { reserveBytes };
  world.disk.capacityBytes = 3 * reserveBytes;
  await world.start();
  for (let partition = 0; partition < count; partition++) await world.create(partition);
  const appendToEach = (payload: number): void => {
    for (let partition = 0; partition < count; partition++) {
      const log = world.log(partition);
      log.append([batch({ baseOffset: log.logEndOffset, payload })]);
    }
  };
  return { world, appendToEach };
}

test('what waits for a slow disk has its room, though the disk says that this is free', async () => {
  const { world, appendToEach } = await withLogs(1);
  const slow = world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), hang);
  for (let round = 0; round < 5; round++) {
    appendToEach(60_000);
    await world.settle(1_000);
  }
  slow.remove();
  await world.settle();
  expect(world.log().storedEnd).toBe(3);
  expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes);
});

test('a journal that grows takes room as well, and stops at the reserve', async () => {
  const { world, appendToEach } = await withLogs(8);
  for (let round = 0; round < 10; round++) {
    appendToEach(4_000);
    await world.settle();
  }
  await world.run(world.directory.checkpoint());
  expect(world.usesJournal).toBe(true);
  expect(world.log().storedEnd).toBe(world.log().logEndOffset);
  expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes);
});

test('appends leave a compaction the room that it began with', async () => {
  const compaction = { minDirtyRatio: 0, deleteRetentionMs: 0, minLagMs: 0 };
  const { world } = await withLogs(2, { segmentBytes: 60_000, compaction });
  const [compacted, other] = [world.log(0), world.log(1)];
  for (const [at, key] of ['a', 'a', 'b', 'c', 'd', 'e'].entries()) {
    compacted.append([keyedBatch({ baseOffset: at }, [{ key, value: 'v'.repeat(11_000) }])]);
    await world.settle();
  }
  compacted.setHighWatermark(offset(6));
  await world.run(compacted.flush());
  const slow = world.disk.faults.add(allOf(onOperation('write'), onPath(/cleaned/)), hang);
  const request = {
    throttle: new TokenBucket(world.clock, 1e9),
    maxMapBytes: 100_000,
    mayDropTombstones: true,
  };
  const compacting = world.directory.compact(keyOf(0), request);
  for (let round = 0; round < 20; round++) {
    await world.settle(1_000);
    other.append([batch({ baseOffset: other.logEndOffset, payload: 10_000 })]);
  }
  world.disk.faults.add(allOf(onOperation('sync'), onPath(/cleaned/)), hang);
  slow.remove();
  await world.settle();
  expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes);
  world.disk.faults.clear();
  expect(await world.run(compacting)).toMatchObject({ kind: 'done', recordsDropped: 1 });
});

test('copies of what several logs cut at one time leave half of the reserve', async () => {
  const { world, appendToEach } = await withLogs(3);
  appendToEach(45_000);
  await world.settle();
  world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.bytes$/)), hang);
  const cuts = Promise.allSettled(
    [0, 1, 2].map((at) => world.log(at).truncateTo(offset(0), { keepCopy: true })),
  );
  await world.settle();
  expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes / 2);
  world.disk.faults.clear();
  expect((await world.run(cuts)).map(({ status }) => status)).toContain('fulfilled');
});

test.each([
  ['in one turn', 0],
  ['while the disk is asked again', 100],
])('the first bytes of logs take blocks for folders and files, %s', async (_, pauseMs) => {
  const count = 50;
  const { world } = await withLogs(count);
  world.disk.faults.add(onOperation('make-directory'), hang);
  let accepted = 0;
  for (let partition = 0; partition < count; partition++) {
    if (world.log(partition).append([batch({ baseOffset: 0 })]).kind === 'accepted') accepted++;
    if (pauseMs > 0) await world.settle(pauseMs);
  }
  expect(accepted).toBeOneOf([24, 25]);
});

test('what others write to the same disk is seen before all its room is given away', async () => {
  const { world, appendToEach } = await withLogs(1);
  world.disk.capacityBytes = 40 * reserveBytes;
  await world.settle(1_000);
  for (let round = 0; round < 160; round++) {
    const before = world.disk.usedBytes;
    appendToEach(10_000);
    await world.settle();
    // Two followers on this machine.
    world.disk.capacityBytes -= 2 * (world.disk.usedBytes - before);
  }
  expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes / 2);
});
