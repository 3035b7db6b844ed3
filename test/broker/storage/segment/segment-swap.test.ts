import { describe, expect, it } from 'vitest';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { allOf, hang, onOperation, onPath } from '../../../support/runtime/disk-faults.ts';
import { decodeBatches, keyedBatch } from '../cleaner/keyed-batches.ts';
import { keyOf, LogWorld, readWhole } from '../log-world.ts';

const onFolderFlush = allOf(onOperation('sync-directory'), onPath(/-0$/));

/** Writes one segment per key list, and kills compaction between its rename and the folder sync. */
async function killDuringSwap(segments: readonly (readonly string[])[]): Promise<LogWorld> {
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

async function readKeys(world: LogWorld): Promise<unknown[]> {
  const batches = decodeBatches(await readWhole(world, world.log()));
  return batches.flatMap(({ records }) => records.map(({ key }) => key));
}

describe('replacing compacted segments after a crash before the rename was synced', () => {
  it.each([1, 2, 3, 4, 5, 6, 7, 8])(
    'deletes no segment before the swap file is durable (seed %i)',
    async (seed) => {
      const world = await killDuringSwap([['a', 'a'], ['b'], ['c'], ['d']]);
      const held = world.disk.faults.add(onFolderFlush, hang);
      compact(world).catch(() => undefined);
      await world.settle();
      world.powerLoss(new SeededRandom(seed));
      held.remove();
      await world.start();
      expect(new Set(await readKeys(world))).toEqual(new Set(['a', 'b', 'c', 'd']));
    },
  );

  it('does not record a segment as clean while a power loss could restore the old one', async () => {
    const world = await killDuringSwap([['a', 'a'], ['b']]);
    await world.run(compact(world));
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    await world.run(compact(world));
    expect(await readKeys(world)).toEqual(['a', 'b']);
  });
});
