/** The disk answers with an error, once, while a log at rest is opened. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  slowBy,
} from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

/** Three segments of one record each. */
async function written(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 200 };
  await world.start();
  await world.appendSingly(await world.create(), 3, 100);
  world.log().setHighWatermark(offset(3));
  return world;
}

async function failingOnce(): Promise<LogWorld> {
  const world = await written();
  await world.stop();
  await world.start();
  world.disk.faults.add(allOf(onOperation('list'), nth(1)), failWith('EMFILE'));
  return world;
}

async function readLast(world: LogWorld): Promise<number> {
  const read = await world.log().read({ from: offset(2), upTo: offset(3), maxBytes: 1 });
  return read.endOffset;
}

test('a read that could not open the log fails alone: the next append is stored', async () => {
  const world = await failingOnce();
  await expect(world.run(readLast(world))).rejects.toMatchObject({ errno: 'EMFILE' });
  world.log().append([batch({ baseOffset: 3 })]);
  await world.settle();
  expect(world.fatal).toBeUndefined();
  expect(world.log().storedEnd).toBe(4);
});

test('a cut that could not open the log is done when it is asked for again', async () => {
  const world = await failingOnce();
  const cut = () => world.run(world.log().truncateTo(offset(2), { keepCopy: true }));
  await expect(cut()).rejects.toMatchObject({ errno: 'EMFILE' });
  expect(await cut()).toBe(2);
});

test('a log that is opened again while it is put to rest is not opened a third time beside that', async () => {
  const world = await failingOnce();
  const lists = world.disk.faults.add(onOperation('list'), slowBy(100));
  const again = world
    .log()
    .findTimestamp(0)
    .catch(() => readLast(world));
  const resting = world.directory.checkpoint();
  await world.settle(150);
  const beside = readLast(world);
  await world.settle(10);
  expect(lists.hitCount).toBe(2);
  await world.run(Promise.all([again, resting, beside]));
});

test('a flush that fails while a log is opened ends the node, and is not repeated', async () => {
  const world = await written();
  await world.stop();
  await world.start();
  // The deletion is recorded, and its file is left to whoever opens the log next.
  const held = world.disk.faults.add(onOperation('remove'), hang);
  world
    .log()
    .deleteRecords(offset(1))
    .catch(() => undefined);
  await world.settle();
  world.kill();
  held.remove();
  await world.start();
  world.disk.faults.add(onOperation('sync-directory'), failWith('EIO'));
  await expect(world.run(readLast(world))).rejects.toMatchObject({ errno: 'EIO' });
  expect(world.fatal).toMatchObject({ operation: 'sync-directory' });
  await expect(world.run(readLast(world))).rejects.toMatchObject({ errno: 'EIO' });
});
