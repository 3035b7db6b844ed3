import { describe, expect, it } from 'vitest';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { logName } from '../../../../broker/storage/log-key.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { findNode } from '../../../../tools/testing/virtual/directory-tree.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { decodeBatches, keyedBatch } from '../cleaner/keyed-batches.ts';
import { keyOf, LogWorld, readWhole, runEvents } from '../log-world.ts';

async function smallSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = {
    ...defaultLogConfig,
    segmentBytes: 400,
    retentionMs: -1,
    compaction: { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1000 },
  };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < 20; at++) {
    log.append([keyedBatch({ baseOffset: at }, [{ key: `k${at % 2}`, value: `v${at}` }])]);
    await world.settle(1);
    if (at !== 14) continue;
    log.setHighWatermark(log.logEndOffset);
    expect((await world.run(compact(world)))?.kind).toBe('done');
  }
  log.setHighWatermark(log.logEndOffset);
  await world.run(log.checkpoints.flush());
  return world;
}

function compact(world: LogWorld): ReturnType<LogWorld['directory']['compact']> {
  const throttle = new TokenBucket(world.clock, 1e9);
  return world.directory.compact(keyOf(0), { throttle, maxMapBytes: 1e5, mayDropTombstones: true });
}

/** The log has no gaps or leftover files, and holds the latest value of each key. */
async function expectIntact(world: LogWorld): Promise<void> {
  const batches = decodeBatches(await readWhole(world, world.log()));
  let next = 0;
  for (const batch of batches) {
    expect(batch.baseOffset).toBe(next);
    next = batch.lastOffset + 1;
  }
  expect(next).toBe(20);
  const records = batches.flatMap((batch) => batch.records);
  expect(new Map(records.map(({ key, value }) => [key, value]))).toEqual(
    new Map([
      ['k0', 'v18'],
      ['k1', 'v19'],
    ]),
  );
  const leftovers = (await world.run(world.files())).filter((name) => !name.endsWith('.log'));
  expect(leftovers).toEqual([]);
}

describe('replacing segments after compaction', { tags: 'slow' }, () => {
  it.each([
    ['kill', 0],
    ['drop', 0],
    ['random', 1],
    ['random', 2],
    ['random', 3],
  ] as const)(
    'leaves the old or the new segments after a crash at any step (%s, seed %i)',
    async (how, seed) => {
      const pass = { isOver: false };
      let hadSwap = false;
      let rounds = 0;
      for (let events = 0; !pass.isOver; events++) {
        const world = await smallSegments();
        rounds++;
        // Latency makes every disk operation a separate event.
        world.disk.latency = () => 1;
        const running = compact(world);
        running.then(
          () => {
            pass.isOver = true;
          },
          () => undefined,
        );
        await runEvents(world, events);
        const folder = findNode(world.disk.tree.root, `/data/logs/${logName(keyOf(0))}`);
        const names = folder?.kind === 'directory' ? [...folder.entries.keys()] : [];
        hadSwap ||= names.some((name) => name.endsWith('.swap'));
        if (how === 'kill') world.kill();
        else world.powerLoss(new SeededRandom(1000 * seed + events), how);
        world.disk.latency = () => 0;
        await world.start();
        expect(world.directory.recovered.every((report) => report.verdict !== 'damaged')).toBe(
          true,
        );
        await expectIntact(world);
        await world.run(compact(world));
        await expectIntact(world);
      }
      expect(hadSwap).toBe(true);
      expect(rounds).toBeGreaterThan(15);
    },
  );
});
