/** A thousand logs that each get a batch now and then: they do not rest and wake for each, and do rest in the end. */
import { expect, test } from 'vitest';
import type { LogLimits } from '../../../broker/storage/log-config.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { keyOf, LogWorld } from './log-world.ts';

const keys = Array.from({ length: 1_000 }, (_, partition) => keyOf(partition));
/** Three rounds of checkpoints: a few logs would be at rest by then. */
const pauseMs = 16_000;

/** Two batches each, the second of which only the journal has. */
async function written(limits: Partial<LogLimits> = {}): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = limits;
  await world.start();
  await world.run(world.directory.create(keys));
  for (const at of [0, 1]) await world.appendToEach(keys, at);
  return world;
}

/** A log that wakes lists its folder. */
async function wokenByAppend(world: LogWorld): Promise<number> {
  const before = world.disk.countOf('list');
  await world.appendToEach(keys, 2);
  return world.disk.countOf('list') - before;
}

test('through a pause they hold nothing in memory for the journal, flush nothing, and lose nothing', async () => {
  const world = await written();
  const unstored = () => keys.some(({ partition }) => world.log(partition).unstoredBytes > 0);
  expect(unstored()).toBe(true);
  const flushes = world.disk.countOf('sync');
  await world.settle(pauseMs);
  expect(unstored()).toBe(false);
  expect(world.disk.countOf('sync')).toBe(flushes);
  expect(await wokenByAppend(world)).toBe(0);
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(keys.filter(({ partition }) => world.log(partition).storedEnd !== 3)).toEqual([]);
});

test('after a longer one all rest, and no timer runs', async () => {
  const world = await written();
  await world.settle(2 * pauseMs);
  expect(world.time.isIdle).toBe(true);
  expect(await wokenByAppend(world)).toBe(keys.length);
});

test('no more stay awake than may keep a file open', async () => {
  const world = await written({ maxLoadedLogs: 900 });
  await world.settle(pauseMs);
  expect(await wokenByAppend(world)).toBe(100);
});
