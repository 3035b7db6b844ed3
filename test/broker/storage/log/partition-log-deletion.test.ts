import { describe, expect, it } from 'vitest';
import { offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import {
  allOf,
  failWith,
  hang,
  onOperation,
  onPath,
  slowBy,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const onSegmentWrite = allOf(onOperation('write'), onPath(/\.log$/));
const logCount = 24;

const minute = 60_000;

async function smallSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000 };
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  await world.create();
  return world;
}

async function eightSegments(): Promise<LogWorld> {
  const world = await smallSegments();
  await world.appendSingly(world.log(), 8, 200);
  world.log().setHighWatermark(offset(8));
  await world.settle(2_000);
  return world;
}

/** Enough busy logs that their appends go through the flush journal. */
async function journaledLogs(rounds: { count: number; payload: number }): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, journalFileBytes: 3 * 4096, maxJournalFiles: 3 };
  world.config = { ...world.config, segmentBytes: 1000 };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  for (let round = 0; round < rounds.count; round++) {
    appendToAll(world, round, rounds.payload);
    await world.settle();
  }
  expect(world.usesJournal).toBe(true);
  return world;
}

function appendToAll(world: LogWorld, baseOffset: number, payload: number): void {
  for (let partition = 0; partition < logCount; partition++) {
    const log = world.directory.get(keyOf(partition));
    if (log?.logEndOffset === baseOffset) log.append([batch({ baseOffset, payload })]);
  }
}

/** Each log has 8 written records, and an acknowledged one that is only in the journal. */
async function logsOnFullDisk(): Promise<LogWorld> {
  const world = await journaledLogs({ count: 8, payload: 300 });
  world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  appendToAll(world, 8, 10);
  await world.settle(2);
  expect(world.log().storedEnd).toBe(9);
  world.log().setHighWatermark(offset(9));
  return world;
}

describe('PartitionLog.applyRetention', () => {
  it('deletes expired segments, but only below the high watermark', async () => {
    const world = new LogWorld();
    const now = world.time.clock.wall();
    world.config = { ...world.config, segmentBytes: 1000, retentionMs: 10_000 };
    await world.start();
    const log = await world.create();
    for (let at = 0; at < 20; at++) {
      log.append([batch({ baseOffset: at, payload: 400, timestamp: now - 20_000 + at * 1000 })]);
    }
    await world.settle();
    expect(await world.run(log.findTimestamp(now - 14_500))).toMatchObject({ baseOffset: 6 });
    if (world.directory.mayExpire(keyOf(0))) await world.run(world.log().retention.apply());
    expect(log.logStartOffset).toBe(0);
    log.setHighWatermark(offset(20));
    if (world.directory.mayExpire(keyOf(0))) await world.run(world.log().retention.apply());
    expect(log.logStartOffset).toBe(10);
    await world.settle(60_000);
    if (world.directory.mayExpire(keyOf(0))) await world.run(world.log().retention.apply());
    expect(log.logStartOffset).toBe(20);
    log.append([batch({ baseOffset: 20 })]);
    await world.stop();
    await world.start();
    expect(world.log()).toMatchObject({ logStartOffset: 20, logEndOffset: 21 });
  });

  it('updates the size of an idle log, so that it is not loaded again needlessly', async () => {
    const world = await smallSegments();
    const log = world.log();
    await world.appendSingly(log, 5, 200);
    log.setHighWatermark(offset(5));
    await world.settle(5_000);
    const full = log.files.bytes;
    log.metadata.configure({ ...world.config, retentionMs: -1, retentionBytes: 600 });
    expect(world.directory.mayExpire(log.key)).toBe(true);
    expect(await world.run(log.retention.apply())).toBe(2);
    await world.settle(5_000);
    expect(log.files.bytes).toBe((full * 3) / 5);
    log.metadata.configure({ ...world.config, retentionMs: 0 });
    expect(await world.run(log.retention.apply())).toBe(5);
    await world.settle(5_000);
    expect(log.files.bytes).toBe(0);
    expect(world.directory.mayExpire(log.key)).toBe(false);
  });

  it('expires records of a log that has not been written since a crash', async () => {
    const world = await smallSegments();
    world.config = { ...world.config, retentionMs: 60_000 };
    await world.appendSingly(world.log(), 3, 200);
    await world.crash();
    const log = world.log();
    log.setHighWatermark(offset(3));
    await world.settle(5_000);
    expect(world.directory.mayExpire(log.key)).toBe(true);
    expect(await world.run(log.retention.apply())).toBe(3);
  });

  it('uses the file modification time for records without timestamps', async () => {
    const world = await smallSegments();
    world.config = { ...world.config, retentionMs: 60_000 };
    const log = world.log();
    log.metadata.configure(world.config);
    for (let at = 0; at < 3; at++) {
      const timestamp = at < 2 ? -1 : world.clock.wall();
      log.append([batch({ baseOffset: at, payload: 200, timestamp })]);
      await world.settle(20_000);
    }
    log.setHighWatermark(offset(3));
    expect(await world.run(log.retention.apply())).toBe(0);
    await world.settle(10_000);
    expect(await world.run(log.retention.apply())).toBe(1);
    await world.settle(20_000);
    expect(await world.run(log.retention.apply())).toBe(2);
  });

  it.each([
    { where: 'the log is unloaded between appends', logs: 1, checkpointMs: 5_000, aheadMs: 0 },
    {
      where: 'the appends wait in the journal',
      logs: 30,
      checkpointMs: 1_000 * minute,
      aheadMs: 0,
    },
    {
      where: 'the wall clock was initially ahead',
      logs: 1,
      checkpointMs: 1_000 * minute,
      aheadMs: 90 * minute,
    },
  ])(
    'expires records of a low-traffic log when $where',
    async ({ logs, checkpointMs, aheadMs }) => {
      const world = new LogWorld();
      world.limits = { checkpointMs };
      world.config = { ...world.config, segmentMs: 10 * minute, retentionMs: 20 * minute };
      await world.start();
      for (let partition = 0; partition < logs; partition++) await world.create(partition);
      const startMs = world.clock.wall();
      world.clock.jumpWall(aheadMs);
      for (let at = 0; at < 60; at++) {
        for (let partition = 0; partition < logs; partition++)
          world
            .log(partition)
            .append([batch({ baseOffset: at, timestamp: startMs + at * minute })]);
        await world.settle(minute);
        if (at === 0) world.clock.jumpWall(-aheadMs);
      }
      world.log().setHighWatermark(offset(60));
      expect(await world.run(world.log().retention.apply())).toBe(40);
    },
  );
});

describe('PartitionLog.deleteRecords', () => {
  it('keeps a segment that is sealed during the deletion, because recovery starts in it', async () => {
    const world = await smallSegments();
    const log = world.log();
    log.append([batch({ baseOffset: 0, payload: 100 })]);
    await world.run(log.checkpoints.flush());
    log.setHighWatermark(offset(1));
    world.stores.flushMs = 5;
    const deleting = log.retention.deleteRecords(offset(1));
    // The checkpoint is done, and only the deletion's own commit is pending.
    await world.settle(7);
    log.append([batch({ baseOffset: 1, payload: 250 })]);
    await world.run(deleting);
    await world.settle(20);
    expect(log.storedEnd).toBe(2);
    await world.crash();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 2 }]);
    expect(world.log().integrity.damage).toBeUndefined();
  });

  it('leaves a recoverable log when it rolls twice during the deletion', async () => {
    const world = await smallSegments();
    const log = world.log();
    await world.appendSingly(log, 1, 200);
    log.setHighWatermark(offset(1));
    const slow = world.stores.faults.add(onOperation('commit'), hang);
    const deleting = log.retention.deleteRecords(offset(1));
    await world.settle();
    log.append([1, 2].map((baseOffset) => batch({ baseOffset, payload: 200 })));
    await world.settle();
    slow.remove();
    await world.run(deleting);
    expect(await world.files()).toHaveLength(2);
    await world.crash();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 3 }]);
  });

  it('removes every segment file when all records are deleted', async () => {
    const world = await smallSegments();
    const log = world.log();
    await world.appendSingly(log, 3, 200);
    log.setHighWatermark(offset(3));
    expect(await world.run(log.retention.deleteRecords(offset(3)))).toBe(3);
    expect([log.files.bytes, await world.files()]).toEqual([0, []]);
    log.append([batch({ baseOffset: 3 })]);
    await world.settle();
    await world.crash();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 4 }]);
    expect(world.log().logStartOffset).toBe(3);
  });

  it('leaves the log intact after a fatal storage error', async () => {
    const world = await smallSegments();
    const [log, other] = [world.log(), await world.create(1)];
    await world.appendSingly(log, 3, 200);
    log.setHighWatermark(offset(3));
    const broken = world.disk.faults.add(onOperation('sync'), failWith('EIO'));
    await world.appendSingly(other, 1, 200);
    expect(world.fatal).toBeDefined();
    broken.remove();
    await world.run(log.retention.deleteRecords(offset(2)).catch(() => undefined));
    await world.crash();
    expect(world.log().logEndOffset).toBe(3);
    expect(world.log().integrity.damage).toBeUndefined();
  });

  it.each([3, 6])(
    'removes the files left by a failed attempt in a later deletion up to offset %i',
    async (to) => {
      const world = await eightSegments();
      const fault = world.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
      await expect(world.run(world.log().retention.deleteRecords(offset(3)))).rejects.toThrow(
        'ENOSPC',
      );
      fault.remove();
      await world.run(world.log().retention.deleteRecords(offset(to)));
      expect(await world.run(world.files())).toHaveLength(8 - to);
      expect(world.fatal).toBeUndefined();
    },
  );

  it('treats a failed directory sync as fatal', async () => {
    const world = await eightSegments();
    world.disk.faults.add(onOperation('sync-directory'), failWith('EIO'));
    await expect(world.run(world.log().retention.deleteRecords(offset(3)))).rejects.toThrow('EIO');
    expect(world.fatal).toBeDefined();
  });

  it('does not delete a new segment that reuses the name of a file it failed to remove', async () => {
    const world = await eightSegments();
    const log = world.log();
    const fault = world.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
    await expect(world.run(log.retention.deleteRecords(offset(6)))).rejects.toThrow('ENOSPC');
    fault.remove();
    await world.run(log.truncation.resetTo(offset(0)));
    await world.appendSingly(log, 8, 200);
    log.setHighWatermark(offset(8));
    await world.run(log.retention.deleteRecords(offset(1)));
    expect(await world.run(world.files())).toHaveLength(7);
  });
});

describe('deleting data while journaled batches wait for disk space', () => {
  it('deletes the written records and fails with a retriable DISK_FULL for the rest', async () => {
    const world = await logsOnFullDisk();
    const files = await world.run(world.files());
    expect(await world.run(world.log().retention.deleteRecords(offset(6)))).toBe(6);
    expect((await world.run(world.files())).length).toBeLessThan(files.length);
    const all = world.run(world.log().retention.deleteRecords(offset(9)));
    await expect(all).rejects.toMatchObject({ code: 'DISK_FULL', retriable: true });
    expect(world.log().logStartOffset).toBe(8);
    expect(world.fatal).toBeUndefined();
  });

  it('fails only the concurrent deletions that include records not yet written to a segment', async () => {
    const world = await logsOnFullDisk();
    const deletions = [6, 10, 9, 7].map((to) => world.log().retention.deleteRecords(offset(to)));
    expect(await world.run(Promise.allSettled(deletions))).toMatchObject([
      { value: 6 },
      { reason: { code: 'OFFSET_OUT_OF_RANGE' } },
      { reason: { code: 'DISK_FULL' } },
      { value: 8 },
    ]);
  });

  it('does not fail a no-op deletion along with the one it was coalesced with', async () => {
    const world = await logsOnFullDisk();
    world.disk.faults.add(onOperation('remove'), failWith('EIO'));
    const deletions = [6, 0].map((to) => world.log().retention.deleteRecords(offset(to)));
    expect(await world.run(Promise.allSettled(deletions))).toMatchObject([
      { status: 'rejected' },
      { value: 6 },
    ]);
  });

  it('leaves the log undamaged after a crash when space frees up during the deletion', async () => {
    const world = await logsOnFullDisk();
    world.disk.faults.add(allOf(onOperation('sync'), onPath(/-0\/.*\.log$/)), slowBy(600));
    const deleting = world.log().retention.deleteRecords(offset(9));
    await world.settle();
    world.disk.faults.clear();
    expect(await world.run(deleting)).toBe(9);
    await world.crash();
    expect(world.directory.damagedLogs()).toEqual([]);
  });

  it('truncates or resets a log without waiting for the discarded batches', async () => {
    const world = await journaledLogs({ count: 8, payload: 300 });
    world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
    appendToAll(world, 8, 10);
    await world.settle(2);
    expect(
      await world.run(world.log(0).truncation.truncateTo(offset(7), { keepCopy: false })),
    ).toBe(7);
    await world.run(world.log(1).truncation.resetTo(offset(20)));
    expect(world.fatal).toBeUndefined();
    world.powerLoss(new SeededRandom(1), 'drop');
    world.disk.faults.clear();
    await world.start();
    expect([0, 1, 2].map((at) => world.log(at).logEndOffset)).toEqual([7, 20, 9]);
  });

  it('deletes a whole log without a fatal error', async () => {
    const world = await logsOnFullDisk();
    const flushing = world.log().checkpoints.flush();
    await world.settle(2_000);
    await world.run(world.directory.delete([keyOf(0)]));
    await world.run(flushing);
    expect(world.fatal).toBeUndefined();
  });

  it.each([
    ['deleted', (world: LogWorld) => world.directory.delete([keyOf(18), keyOf(19)])],
    [
      'truncated',
      (world: LogWorld) => world.log(18).truncation.truncateTo(offset(2), { keepCopy: false }),
    ],
  ] as const)(
    'shuts down after the log whose unwritten batches filled the journal is %s',
    async (_, drop) => {
      const world = await journaledLogs({ count: 3, payload: 100 });
      const diskFull = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
      for (let round = 3; round < 8; round++) {
        appendToAll(world, round, 100);
        await world.settle(2);
      }
      await world.settle(100);
      expect(diskFull.hitCount).toBeGreaterThan(0);
      await world.run<unknown>(drop(world));
      diskFull.remove();
      await world.settle(10_000);
      await world.run(world.directory.close({ brokerEpoch: undefined }));
      expect(world.fatal).toBeUndefined();
    },
  );
});
