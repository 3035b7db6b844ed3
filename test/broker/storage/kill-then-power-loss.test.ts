/** What a killed process did to a file or a folder is seen by the next one, and is not durable for that. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import {
  allOf,
  type FaultPredicate,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
} from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** A log with a segment at 0 and one at 2. */
async function twoSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  const log = await world.create();
  for (const baseOffset of [0, 2]) {
    log.append([batch({ baseOffset, count: 2, payload: 200 })]);
    await world.settle();
  }
  return world;
}

/** The flush of a folder, for the `count`th time. */
function flushOf(folder: RegExp, count = 1): FaultPredicate {
  return allOf(onOperation('sync-directory'), onPath(folder), nth(count));
}

/** Kills the process when the work has come to an operation, and starts the next. */
async function killAt(world: LogWorld, operation: FaultPredicate, work: () => Promise<unknown>) {
  const held = world.disk.faults.add(operation, hang);
  work().catch(() => undefined);
  await world.settle();
  expect(held.hitCount).toBe(1);
  world.kill();
  held.remove();
  await world.start();
}

/** The power goes before the log's first record is flushed. */
async function losePowerInFirstWrite(world: LogWorld, log = world.log()): Promise<void> {
  const held = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), hang);
  log.append([batch({ baseOffset: log.logEndOffset })]);
  await world.settle();
  world.powerLoss(new SeededRandom(1), 'drop');
  held.remove();
  await world.start();
}

test.each(['EIO', 'ENOSPC'] as const)(
  'what a flush gave up with %s is not built upon by the next start',
  async (errno) => {
    const world = await twoSegments();
    world.disk.faults.add(allOf(onOperation('sync'), nth(1)), failWith(errno));
    world.log().append([batch({ baseOffset: 4 })]);
    await world.settle();
    expect(world.fatal).toBeDefined();
    await world.crash();
    world.log().append([batch({ baseOffset: 5 })]);
    await world.settle();
    expect(world.log().storedEnd).toBe(6);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    const read = world.log().read({ from: offset(4), upTo: offset(5), maxBytes: 10_000 });
    expect((await world.run(Promise.resolve(read))).buffers).toEqual([batch({ baseOffset: 4 })]);
  },
);

test('the segments of a log that began anew do not come back', async () => {
  const world = await twoSegments();
  await killAt(world, flushOf(/-0$/, 2), () => world.log().resetTo(offset(1)));
  await losePowerInFirstWrite(world);
  expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 1 }]);
});

test('the records of a log that was set aside are not in the one that is made at its place', async () => {
  const world = await twoSegments();
  await killAt(world, flushOf(/quarantine$/), () => world.directory.quarantine(keyOf(0)));
  await world.run(world.directory.quarantine(keyOf(0)));
  await world.create();
  await losePowerInFirstWrite(world);
  expect(world.log().logEndOffset).toBe(0);
});

test('nor are those of a folder that no record knew', async () => {
  const world = await twoSegments();
  await world.stop();
  const fs = world.disk.mount();
  await fs.rename(`/data/logs/${logName(keyOf(0))}`, `/data/logs/${logName(keyOf(1))}`);
  await fs.syncDirectory('/data/logs');
  await world.start();
  await killAt(world, flushOf(/quarantine$/), () => world.directory.create([keyOf(1)]));
  await losePowerInFirstWrite(world, await world.create(1));
  expect(world.log(1).logEndOffset).toBe(0);
});

test('deleted records do not come back in a log that begins anew below them', async () => {
  const world = await twoSegments();
  world.log().setHighWatermark(offset(4));
  await world.stop();
  await world.start();
  await killAt(world, flushOf(/-0$/), () => world.log().deleteRecords(offset(4)));
  await world.run(world.log().resetTo(offset(0)));
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.log().logEndOffset).toBe(0);
});

test.each([
  ['bytes', allOf(onOperation('sync'), onPath(/\.bytes$/))],
  ['name', allOf(onOperation('sync-directory'), onPath(/kept$/))],
])('a copy of bad bytes is kept though its %s had not been flushed', async (_, atFlush) => {
  const world = await twoSegments();
  await world.stop();
  flipBit(world.disk, `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`, 8 * 100);
  await world.start();
  const scrub = () => world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9));
  await killAt(world, atFlush, scrub);
  const path = (await world.run(scrub()))?.damage?.keptPath ?? '';
  const copy = await world.disk.mount().stat(path);
  expect(copy?.bytes).toBeGreaterThan(0);
  world.powerLoss(new SeededRandom(1), 'drop');
  expect((await world.disk.mount().stat(path))?.bytes).toBe(copy?.bytes);
});
