import { describe, expect, it } from 'vitest';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { logName } from '../../../../broker/storage/log-key.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const unloadMs = 15_000;
/** The same total size, but with the second batch at a different position. */
const oldPayloads = [100_000, 200_000];
const newPayloads = [200_000, 100_000];

async function append(world: LogWorld, payloads: readonly number[], timestamp = 1): Promise<void> {
  for (const payload of payloads) {
    world.log().append([batch({ baseOffset: world.log().logEndOffset, payload, timestamp })]);
    await world.settle();
  }
}

/** An unloaded log whose first segment is nearly filled by `oldPayloads`. */
async function unloadedLog(timestamp = 1): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { tailCacheBytes: 0 };
  world.config = { ...defaultLogConfig, segmentBytes: 301_000, retentionMs: 60_000 };
  await world.start();
  await world.create();
  await append(world, oldPayloads, timestamp);
  await world.settle(unloadMs);
  return world;
}

async function readSecond(world: LogWorld): Promise<number> {
  return (await world.log().read({ from: offset(1), upTo: offset(2), maxBytes: 1 })).endOffset;
}

async function readsForSecond(world: LogWorld): Promise<number> {
  const reads = world.disk.countOf('read');
  await world.run(readSecond(world));
  return world.disk.countOf('read') - reads;
}

describe('persisted segment indexes', () => {
  it('do not revert to a pre-truncation index after a clean shutdown and a power loss', async () => {
    const world = await unloadedLog();
    await world.stop();
    await world.start();
    await world.run(world.log().truncation.truncateTo(offset(0), { keepCopy: false }));
    await append(world, newPayloads);
    await world.run(world.directory.close({ brokerEpoch: undefined }));
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(await world.run(readSecond(world))).toBe(2);
  });

  it.each(['works', 'fails'])(
    'are discarded for a missing log when startup fails and the index store %s',
    async (store) => {
      const world = await unloadedLog();
      // Keep a second log, because startup fails early if all log folders are missing.
      await world.appendSingly(await world.create(1), 1, 10);
      await world.stop();
      await world.disk.mount(world.clock).removeTree(`/data/logs/${logName(keyOf(0))}`);
      // The second look at the quarantine folder is the last step of startup.
      const lastStep = allOf(onOperation('stat'), onPath(/quarantine$/), nth(2));
      world.disk.faults.add(lastStep, failWith('EMFILE'));
      if (store === 'fails')
        world.stores.faults.add(allOf(onPath(/index$/), nth(1)), failWith('EIO'));
      await expect(world.start()).rejects.toThrow();
      world.powerLoss(new SeededRandom(1), 'drop');
      await world.start();
      await append(world, newPayloads);
      await world.settle(unloadMs);
      expect(await world.run(readSecond(world))).toBe(2);
    },
  );

  it('are not saved by a slow reader of a deleted log for its replacement', async () => {
    const world = await unloadedLog();
    await append(world, [2_000]);
    await world.settle(unloadMs);
    await world.crash();
    // The first read fetches the active segment's first batch header.
    const slow = world.disk.faults.add(allOf(onOperation('read'), nth(2)), hang);
    const reading = readSecond(world).catch(() => undefined);
    await world.settle();
    await world.run(world.directory.delete([keyOf(0)]));
    await world.create();
    await append(world, newPayloads);
    slow.remove();
    await world.run(reading);
    await world.settle(unloadMs);
    expect(await world.run(readSecond(world))).toBe(2);
  });

  it('are saved even if rebuilding takes longer than the unload delay', async () => {
    const world = await unloadedLog();
    await world.crash();
    const slow = world.disk.faults.add(allOf(onOperation('read'), nth(2)), hang);
    const reading = readSecond(world);
    await world.settle(unloadMs);
    slow.remove();
    await world.run(reading);
    await world.settle(unloadMs);
    expect(world.time.isIdle).toBe(true);
    expect(await readsForSecond(world)).toBe(await readsForSecond(await unloadedLog()));
  });

  it('are not written on a full disk', async () => {
    const world = await unloadedLog();
    await append(world, [2_000]);
    await world.settle(unloadMs);
    world.disk.capacityBytes = world.disk.usedBytes + 100_000;
    await world.crash();
    world.stores.faults.add(onPath(/index$/), failWith('ENOSPC'));
    expect(await world.run(readSecond(world))).toBe(2);
    await world.settle(unloadMs);
    expect(world.fatal).toBeUndefined();
  });

  it('let a timestamp lookup skip segments without reading them', async () => {
    const world = await unloadedLog();
    world.log().metadata.configure({ ...world.config, segmentBytes: 100 });
    await append(world, Array<number>(300).fill(100));
    await world.settle(unloadMs);
    await world.run(readSecond(world));
    const reads = world.disk.countOf('read');
    const order: string[] = [];
    const search = world.log().findTimestamp(2);
    world.clock.soon(() => order.push('other work'));
    expect(await world.run(search.finally(() => order.push('searched')))).toBeUndefined();
    expect([order, world.disk.countOf('read')]).toEqual([['other work', 'searched'], reads]);
  });

  it('do not hide an earlier timestamp match when they start mid-segment', async () => {
    const world = await unloadedLog(50);
    await world.stop();
    await world.run(world.stores.mount(world.clock).wipe('/data/index'));
    await world.start();
    await append(world, [100, 200_000]);
    await world.settle(unloadMs);
    expect(await world.run(world.log().findTimestamp(50))).toMatchObject({ baseOffset: 0 });
  });
});

describe('persisted timestamp of the oldest segment', () => {
  it('does not delay retention after that segment is deleted and the node crashes', async () => {
    const farAheadMs = 2 ** 50;
    const world = await unloadedLog(farAheadMs);
    await append(world, [2_000], world.clock.wall());
    world.log().setHighWatermark(offset(3));
    await world.settle(unloadMs);
    await world.run(world.log().retention.deleteRecords(offset(2)));
    await world.crash();
    await append(world, [100], world.clock.wall());
    await world.settle(2 * world.config.retentionMs);
    expect(world.directory.mayExpire(keyOf(0))).toBe(true);
  });

  it('does not delay retention after the log is reset and the node crashes', async () => {
    const world = await unloadedLog(2 ** 50);
    await world.run(world.log().truncation.resetTo(offset(10)));
    await append(world, [100], world.clock.wall());
    await world.crash();
    await world.settle(2 * world.config.retentionMs);
    expect(world.directory.mayExpire(keyOf(0))).toBe(true);
  });
});
