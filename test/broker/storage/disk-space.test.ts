import { describe, expect, it } from 'vitest';
import type { LogConfig } from '../../../broker/storage/log-config.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { segmentFileName } from '../../../broker/storage/segment/segment-files.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { allOf, failWith, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyedBatch } from './cleaner/keyed-batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const reserveBytes = 100_000;

async function createLogs(count: number, config: Partial<LogConfig> = {}) {
  const world = new LogWorld();
  world.config = { ...world.config, ...config };
  world.limits = { reserveBytes };
  world.disk.capacityBytes = 3 * reserveBytes;
  await world.start();
  for (let partition = 0; partition < count; partition++) await world.create(partition);
  const appendToEach = (payload: number): void => {
    for (let partition = 0; partition < count; partition++) {
      const log = world.log(partition);
      log.append([batch({ baseOffset: log.logEndOffset, payload })]);
    }
  };
  return { world, appendToEach };
}

/** Ten committed records, two per segment, with disk space for two more. */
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

/** Leaves no intact batch after the damage, so that recovery has to truncate it. */
function corruptFromOffset3(world: LogWorld): void {
  for (let at = 3; at < 10; at++) {
    const name = segmentFileName(offset(at - (at % 2)));
    flipBit(world.disk, `/data/logs/${logName(keyOf(0))}/${name}`, 8 * (300 + 600 * (at % 2)));
  }
}

function listKeptCopies(world: LogWorld): Promise<string[]> {
  return world.run(world.disk.mount(world.clock).list('/data/kept'));
}

describe('reserved free disk space', () => {
  it('rejects an append that would use the reserve', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 10_000 };
    world.disk.capacityBytes = 20_000;
    await world.start();
    const log = await world.create();
    expect(log.append([batch({ baseOffset: 0, payload: 11_000 })])).toMatchObject({
      code: 'DISK_FULL',
    });
    expect(log.logEndOffset).toBe(0);
    expect(log.append([batch({ baseOffset: 0, payload: 5_000 })]).kind).toBe('accepted');
  });

  it('accounts for accepted batches that a slow disk has not written yet', async () => {
    const { world, appendToEach } = await createLogs(1);
    const slow = world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), hang);
    for (let round = 0; round < 5; round++) {
      appendToEach(60_000);
      await world.settle(1_000);
    }
    slow.remove();
    await world.settle();
    expect(world.log().storedEnd).toBe(3);
    expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes);
  });

  it('is not used by a growing flush journal', async () => {
    const { world, appendToEach } = await createLogs(8);
    for (let round = 0; round < 10; round++) {
      appendToEach(4_000);
      await world.settle();
    }
    await world.run(world.directory.checkpoint());
    expect(world.usesJournal).toBe(true);
    expect(world.log().storedEnd).toBe(world.log().logEndOffset);
    expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes);
  });

  it('is not used by appends that compete with a running compaction', async () => {
    const compaction = { minDirtyRatio: 0, deleteRetentionMs: 0, minLagMs: 0 };
    const { world } = await createLogs(2, { segmentBytes: 60_000, compaction });
    const [compacted, other] = [world.log(0), world.log(1)];
    for (const [at, key] of ['a', 'a', 'b', 'c', 'd', 'e'].entries()) {
      compacted.append([keyedBatch({ baseOffset: at }, [{ key, value: 'v'.repeat(11_000) }])]);
      await world.settle();
    }
    compacted.setHighWatermark(offset(6));
    await world.run(compacted.checkpoints.flush());
    const slow = world.disk.faults.add(allOf(onOperation('write'), onPath(/cleaned/)), hang);
    const request = {
      throttle: new TokenBucket(world.clock, 1e9),
      maxMapBytes: 100_000,
      mayDropTombstones: true,
    };
    const compacting = world.directory.compact(keyOf(0), request);
    for (let round = 0; round < 20; round++) {
      await world.settle(1_000);
      other.append([batch({ baseOffset: other.logEndOffset, payload: 10_000 })]);
    }
    world.disk.faults.add(allOf(onOperation('sync'), onPath(/cleaned/)), hang);
    slow.remove();
    await world.settle();
    expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes);
    world.disk.faults.clear();
    expect(await world.run(compacting)).toMatchObject({ kind: 'done', recordsDropped: 1 });
  });

  it('is at most half used by backups of records from concurrent truncations', async () => {
    const { world, appendToEach } = await createLogs(3);
    appendToEach(45_000);
    await world.settle();
    world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.bytes$/)), hang);
    const truncations = Promise.allSettled(
      [0, 1, 2].map((at) => world.log(at).truncation.truncateTo(offset(0), { keepCopy: true })),
    );
    await world.settle();
    expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes / 2);
    world.disk.faults.clear();
    expect((await world.run(truncations)).map(({ status }) => status)).toContain('fulfilled');
  });

  it.each([
    ['within one tick', 0],
    ['across free-space samples', 100],
  ])('accounts for the folder and file blocks of new logs %s', async (_, pauseMs) => {
    const count = 50;
    const { world } = await createLogs(count);
    world.disk.faults.add(onOperation('make-directory'), hang);
    let accepted = 0;
    for (let partition = 0; partition < count; partition++) {
      if (world.log(partition).append([batch({ baseOffset: 0 })]).kind === 'accepted') accepted++;
      if (pauseMs > 0) await world.settle(pauseMs);
    }
    expect(accepted).toBeOneOf([24, 25]);
  });

  it('stays at least half free when other nodes write to the same disk', async () => {
    const { world, appendToEach } = await createLogs(1);
    world.disk.capacityBytes = 40 * reserveBytes;
    await world.settle(1_000);
    for (let round = 0; round < 160; round++) {
      const before = world.disk.usedBytes;
      appendToEach(10_000);
      await world.settle();
      // Two followers on this machine.
      world.disk.capacityBytes -= 2 * (world.disk.usedBytes - before);
    }
    expect(world.disk.freeBytes).toBeGreaterThanOrEqual(reserveBytes / 2);
  });
});

describe('backing up truncated or corrupt data on a nearly full disk', () => {
  it('fails recovery with DISK_FULL, leaving no partial copy, until there is space', async () => {
    const world = await almostFull();
    await world.run(world.log().metadata.setVerifiedEpoch(leaderEpoch(1), world.log().storedEnd));
    world.kill();
    corruptFromOffset3(world);
    for (let tries = 0; tries < 2; tries++) {
      await expect(world.start()).rejects.toMatchObject({
        code: 'DISK_FULL',
        details: { path: '/data' },
      });
      expect(await listKeptCopies(world)).toEqual([]);
      world.kill();
    }
    world.disk.capacityBytes *= 2;
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 3 }]);
    expect(await listKeptCopies(world)).toHaveLength(4);
  });

  it('fails a truncation before writing a copy that would not fit', async () => {
    const world = await almostFull();
    // Trigger a new free-space sample and let it complete.
    await world.settle(1_000);
    expect(world.log().capacity.checkAppend(1)).toBeUndefined();
    await world.settle();
    const writes = world.disk.countOf('write');
    const truncation = world.run(world.log().truncation.truncateTo(offset(2), { keepCopy: true }));
    await expect(truncation).rejects.toMatchObject({ isFull: true });
    expect(world.disk.countOf('write')).toBe(writes);
    expect(world.log().logEndOffset).toBe(10);
  });

  it("does not leak the segment's file handle when the copy cannot be created", async () => {
    const world = await almostFull();
    world.disk.capacityBytes *= 2;
    const openFailure = world.disk.faults.add(
      allOf(onOperation('open'), onPath(/\/kept\//)),
      failWith('ENOSPC'),
    );
    const truncation = world.run(world.log().truncation.truncateTo(offset(3), { keepCopy: true }));
    await expect(truncation).rejects.toMatchObject({ isFull: true });
    expect(openFailure.hitCount).toBe(1);
    await world.run(world.directory.delete([keyOf(0)]));
    expect(world.disk.countOf('close')).toBe(world.disk.countOf('open') - openFailure.hitCount);
  });
});
