/** Bytes that are kept aside before they are cut, on a disk that has no room for a copy of them. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** Ten committed records, two to a segment, and room for two more. */
async function almostFull(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1500 };
  world.limits = { reserveBytes: 0 };
  await world.start();
  await world.appendSingly(await world.create(), 10, 600);
  world.log().setHighWatermark(offset(10));
  world.disk.capacityBytes = world.disk.usedBytes + 1500;
  return world;
}

function damage(world: LogWorld): void {
  flipBit(world.disk, `/data/logs/${logName(keyOf(0))}/00000000000000000002.log`, 8 * 900);
}

function kept(world: LogWorld): Promise<string[]> {
  return world.run(world.disk.mount(world.clock).list('/data/kept'));
}

test('a start says so, leaves no part of a copy, and succeeds once there is room', async () => {
  const world = await almostFull();
  world.kill();
  damage(world);
  for (let tries = 0; tries < 2; tries++) {
    await expect(world.start()).rejects.toMatchObject({
      code: 'DISK_FULL',
      facts: { path: '/data' },
    });
    expect(await kept(world)).toEqual([]);
    world.kill();
  }
  world.disk.capacityBytes *= 2;
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 3 }]);
  expect(await kept(world)).toHaveLength(4);
});

test('a cut below the watermark does not begin a copy that does not fit', async () => {
  const world = await almostFull();
  // The disk is asked now and then, and the answer is not waited for.
  await world.settle(1_000);
  expect(world.log().checkAppend(1)).toBeUndefined();
  await world.settle();
  const writes = world.disk.countOf('write');
  const cut = world.run(world.log().truncateTo(offset(2), { keepCopy: true }));
  await expect(cut).rejects.toMatchObject({ isFull: true });
  expect(world.disk.countOf('write')).toBe(writes);
  expect(world.log().logEndOffset).toBe(10);
});

test('damage that the search finds is told, with no part of a copy left', async () => {
  const world = await almostFull();
  damage(world);
  world.disk.capacityBytes = world.disk.usedBytes + 100;
  const found = await world.run(world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)));
  expect(found?.damage).toMatchObject({ at: 3, keptPath: undefined });
  expect(await kept(world)).toEqual([]);
});

test('the search copies nothing into the room that is kept in reserve', async () => {
  const world = await almostFull();
  world.kill();
  world.limits = { reserveBytes: 5_000 };
  world.disk.capacityBytes = world.disk.usedBytes + 5_500;
  await world.start();
  damage(world);
  const writes = world.disk.countOf('write');
  const found = await world.run(world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)));
  expect(found?.damage).toMatchObject({ at: 3, keptPath: undefined });
  expect(world.disk.countOf('write')).toBe(writes);
});

test('a segment whose copy could not even be made is closed once it is deleted, which frees its room', async () => {
  const world = await almostFull();
  damage(world);
  const refused = world.disk.faults.add(
    allOf(onOperation('open'), onPath(/\/kept\//)),
    failWith('ENOSPC'),
  );
  await world.run(world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)));
  expect(refused.hitCount).toBe(1);
  await world.run(world.directory.delete([keyOf(0)]));
  expect(world.disk.countOf('close')).toBe(world.disk.countOf('open') - refused.hitCount);
});
