/** A start that the power interrupts: the next one may find less of the journal than it did. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { allOf, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

test('the logs that it has recovered keep what is journalled later', async () => {
  const world = new LogWorld();
  await world.start();
  const keys = Array.from({ length: 6 }, (_, partition) => keyOf(partition));
  await world.run(world.directory.create(keys));
  await world.appendToEach(keys, 0);
  // The process dies with its last block in the page cache alone.
  const unflushed = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.journal$/)), hang);
  await world.appendToEach(keys, 1);
  expect(unflushed.hitCount).toBe(1);
  world.kill();
  unflushed.remove();

  const lastLog = world.disk.faults.add(allOf(onOperation('sync'), onPath(/-5\/.*\.log$/)), hang);
  await world.startAndDie(10_000);
  expect(lastLog.hitCount).toBe(1);
  world.powerLoss(new SeededRandom(1), 'drop');
  lastLog.remove();

  await world.start();
  const recovered = keys.slice(0, 5);
  await world.appendToEach(recovered, 2);
  expect(world.log().storedEnd).toBe(3);
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  for (const { partition } of recovered) expect(world.log(partition).logEndOffset).toBe(3);
});

test('a log whose record went bad does not get back from the journal what was cut', async () => {
  const world = new LogWorld();
  await world.start();
  const keys = Array.from({ length: 6 }, (_, partition) => keyOf(partition));
  await world.run(world.directory.create(keys));
  for (const baseOffset of [0, 1, 2]) await world.appendToEach(keys, baseOffset);
  await world.run(world.log().truncateTo(offset(1), { keepCopy: false }));
  world.log().append([batch({ baseOffset: 1, fill: 0x7a })]);
  await world.run(world.log().flush());
  world.kill();
  await world.spoilRecord();

  const flush = world.disk.faults.add(allOf(onOperation('sync'), onPath(/-0\/.*\.log$/)), hang);
  await world.startAndDie(10_000);
  expect(flush.hitCount).toBe(1);
  world.powerLoss(new SeededRandom(1), 'drop');
  flush.remove();

  await world.start();
  expect(world.log().logEndOffset).toBe(2);
  expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
});
