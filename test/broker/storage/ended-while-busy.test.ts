/** A log is deleted, or its node stops, while something is still under way in it. */
import { expect, test } from 'vitest';
import { allOf, failWith, onOperation, onPath, slowBy } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** A write has found no room, and its file is being cut back. */
async function cuttingBack(): Promise<LogWorld> {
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

test('a log that is deleted while a write without room is taken back does not end the node', async () => {
  const world = await cuttingBack();
  await world.run(world.directory.delete([keyOf(0)]));
  await world.settle(1_000);
  expect(world.fatal).toBeUndefined();
});

test('nothing is done to a log behind the stop that came while such a write was taken back', async () => {
  const world = await cuttingBack();
  world.disk.faults.add(allOf(onOperation('sync', 'read'), onPath(/\.log$/)), slowBy(100));
  await world.run(world.directory.close({ brokerEpoch: undefined }));
  const opened = world.disk.countOf('open');
  await world.settle(1_000);
  expect(world.fatal).toBeUndefined();
  expect(world.disk.countOf('open')).toBe(opened);
  await world.crash();
  expect(world.log().logEndOffset).toBe(3);
});

test('a log that is deleted while it is flushed is not looked at for ever', async () => {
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

test('very many logs are deleted over several turns, so that the node keeps its lease', async () => {
  const world = new LogWorld();
  await world.start();
  const keys = Array.from({ length: 300 }, (_, partition) => keyOf(partition));
  const logs = await world.run(world.directory.create(keys));
  const closed = (): number => logs.filter((log) => log.checkAppend(1) === 'CLOSED').length;
  const inNextTurn = new Promise<number>((resolve) => world.clock.soon(() => resolve(closed())));
  await world.run(world.directory.delete(keys));
  expect(await world.run(inNextTurn)).toBeLessThan(keys.length / 2);
  expect(closed()).toBe(keys.length);
});
