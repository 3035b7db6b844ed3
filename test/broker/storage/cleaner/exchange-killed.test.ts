/** A pass is killed behind a rename that it has not flushed, and the power goes under the next process. */
import { expect, test } from 'vitest';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { allOf, hang, onOperation, onPath } from '../../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../../support/runtime/seeded-random.ts';
import { keyOf, LogWorld } from '../log-world.ts';
import { readWhole } from '../walk-world.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

const onFolderFlush = allOf(onOperation('sync-directory'), onPath(/-0$/));

/** A log at rest with a segment for each list of keys; its pass would put the sealed ones into one file. */
async function killedInExchange(segments: readonly (readonly string[])[]): Promise<LogWorld> {
  const world = new LogWorld();
  const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1000 };
  world.config = { ...world.config, segmentBytes: 100, retentionMs: -1, compaction };
  await world.start();
  const log = await world.create();
  for (const keys of segments) {
    const records = keys.map((key) => ({ key, value: 'v' }));
    log.append([keyedBatch({ baseOffset: log.logEndOffset }, records)]);
    await world.settle();
  }
  log.setHighWatermark(log.logEndOffset);
  await world.stop();
  world.config = { ...world.config, segmentBytes: 1000 };
  await world.start();
  const held = world.disk.faults.add(onFolderFlush, hang);
  compact(world).catch(() => undefined);
  await world.settle();
  expect(held.hitCount).toBe(1);
  world.kill();
  held.remove();
  await world.start();
  return world;
}

function compact(world: LogWorld): Promise<unknown> {
  const throttle = new TokenBucket(world.clock, 1e9);
  return world.directory.compact(keyOf(0), { throttle, maxMapBytes: 1e5, mayDropTombstones: true });
}

async function keysOf(world: LogWorld): Promise<unknown[]> {
  const batches = decodeBatches(await readWhole(world, world.log()));
  return batches.flatMap(({ records }) => records.map(({ key }) => key));
}

test.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'no segment goes before the name of the file that replaces it is durable (%i)',
  async (seed) => {
    const world = await killedInExchange([['a', 'a'], ['b'], ['c'], ['d']]);
    const held = world.disk.faults.add(onFolderFlush, hang);
    compact(world).catch(() => undefined);
    await world.settle();
    world.powerLoss(new SeededRandom(seed));
    held.remove();
    await world.start();
    expect(new Set(await keysOf(world))).toEqual(new Set(['a', 'b', 'c', 'd']));
  },
);

test('a segment does not count as compacted while the old one may come back', async () => {
  const world = await killedInExchange([['a', 'a'], ['b']]);
  await world.run(compact(world));
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  await world.run(compact(world));
  expect(await keysOf(world)).toEqual(['a', 'b']);
});
