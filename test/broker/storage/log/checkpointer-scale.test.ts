import { describe, expect, it } from 'vitest';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const keys = Array.from({ length: 1_000 }, (_, partition) => keyOf(partition));
/** Three checkpoint rounds, after which a small number of logs would have been unloaded. */
const pauseMs = 16_000;

/** Two batches per log, of which the second is only in the journal. */
async function activeLogs(limits: Partial<LogLimits> = {}): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = limits;
  await world.start();
  await world.run(world.directory.create(keys));
  for (const at of [0, 1]) await world.appendToEach(keys, at);
  return world;
}

/** Each load lists the log's folder once. */
async function countLoadsOnAppend(world: LogWorld): Promise<number> {
  const before = world.disk.countOf('list');
  await world.appendToEach(keys, 2);
  return world.disk.countOf('list') - before;
}

describe('Checkpointer with 1,000 low-traffic logs', { tags: 'slow' }, () => {
  it('writes journaled batches to their segments without an fsync when traffic pauses briefly', async () => {
    const world = await activeLogs();
    const unstored = () =>
      keys.some(({ partition }) => world.log(partition).capacity.unstoredBytes > 0);
    expect(unstored()).toBe(true);
    const flushes = world.disk.countOf('sync');
    await world.settle(pauseMs);
    expect(unstored()).toBe(false);
    expect(world.disk.countOf('sync')).toBe(flushes);
    expect(await countLoadsOnAppend(world)).toBe(0);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(keys.filter(({ partition }) => world.log(partition).storedEnd !== 3)).toEqual([]);
  });

  it('unloads all logs and stops its timer after a long pause', async () => {
    const world = await activeLogs();
    await world.settle(2 * pauseMs);
    expect(world.time.isIdle).toBe(true);
    expect(await countLoadsOnAppend(world)).toBe(keys.length);
  });

  it('keeps at most maxLoadedLogs loaded', async () => {
    const world = await activeLogs({ maxLoadedLogs: 900 });
    await world.settle(pauseMs);
    expect(await countLoadsOnAppend(world)).toBe(100);
  });
});
