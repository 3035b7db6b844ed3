/** The reserve is for the commits of the node: what its own logs take never eats into it (rule B5.3). */
import { expect, test } from 'vitest';
import { allOf, hang, onOperation, onPath } from '../../../proto/ports/memory/disk-faults.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

const reserveBytes = 100_000;

async function withLogs(count: number) {
  const world = new LogWorld();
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
