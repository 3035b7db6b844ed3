import { describe, expect, it } from 'vitest';
import { logName } from '../../../../broker/storage/log-key.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import {
  type FaultPredicate,
  type FileOperation,
} from '../../../../tools/testing/virtual/disk-faults.ts';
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

async function smallSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000 };
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  await world.create();
  return world;
}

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

/** Matches the `count`th sync of a folder. */
function onFolderSync(folder: RegExp, count = 1): FaultPredicate {
  return allOf(onOperation('sync-directory'), onPath(folder), nth(count));
}

/** Kills the process when `work` reaches the given disk operation, then restarts it. */
async function killAt(world: LogWorld, operation: FaultPredicate, work: () => Promise<unknown>) {
  const held = world.disk.faults.add(operation, hang);
  work().catch(() => undefined);
  await world.settle();
  expect(held.hitCount).toBe(1);
  world.kill();
  held.remove();
  await world.start();
}

/** Loses power before the next append is flushed, then restarts. */
async function losePowerInFirstWrite(world: LogWorld, log = world.log()): Promise<void> {
  const held = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), hang);
  log.append([batch({ baseOffset: log.logEndOffset })]);
  await world.settle();
  world.powerLoss(new SeededRandom(1), 'drop');
  held.remove();
  await world.start();
}

/** Three logs, of which the last is empty. */
async function afterCleanShutdown(): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  for (const partition of [0, 1, 2]) await world.create(partition);
  for (const partition of [0, 1]) {
    world.log(partition).append([batch({ baseOffset: 0 })]);
    await world.run(
      world
        .log(partition)
        .metadata.setVerifiedEpoch(leaderEpoch(1), world.log(partition).storedEnd),
    );
  }
  await world.settle();
  await world.stop();
  return world;
}

async function removeLogFolder(world: LogWorld, partition: number): Promise<void> {
  const fs = world.disk.mount(world.time.clockFor('test'));
  await world.run(fs.removeTree(`/data/logs/${logName(keyOf(partition))}`));
}

/** Kills the process when each log has one checkpointed and one journaled batch. */
async function afterCrash(): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  const keys = Array.from({ length: 24 }, (_, partition) => keyOf(partition));
  await world.run(world.directory.create(keys));
  await world.appendToEach(keys, 0);
  await world.settle(60_000);
  await world.appendToEach(keys, 1);
  expect(world.usesJournal).toBe(true);
  world.kill();
  return world;
}

describe('storage startup', () => {
  it('finishes a log deletion that a crash interrupted', async () => {
    const world = await smallSegments();
    await world.create(1);
    await world.appendSingly(world.log(), 3, 200);
    await world.appendSingly(world.log(1), 1, 200);
    const removal = ({ kind, path }: FileOperation): boolean =>
      kind === 'remove' && path.endsWith(logName(keyOf(0)));
    const hanging = world.disk.faults.add(removal, { kind: 'hang' });
    world.directory.delete([keyOf(0)]).catch(() => undefined);
    await world.settle();
    expect(hanging.hitCount).toBe(1);
    world.kill();
    hanging.remove();
    await world.start();
    expect([...world.directory.keys()]).toEqual([keyOf(1)]);
    expect(await world.run(world.disk.mount(world.clock).list('/data/logs'))).toEqual([
      logName(keyOf(1)),
    ]);
    // A new log with the same key must not be deleted too.
    await world.create();
    world.log().append([batch({ baseOffset: 0 })]);
    await world.settle();
    await world.crash();
    expect(world.log().logEndOffset).toBe(1);
  });
});

describe('storage startup interrupted by a power loss', () => {
  it('keeps later journaled appends to the logs that it had already recovered', async () => {
    const world = new LogWorld();
    await world.start();
    const keys = Array.from({ length: 6 }, (_, partition) => keyOf(partition));
    await world.run(world.directory.create(keys));
    await world.appendToEach(keys, 0);
    // The process dies with its last journal block only in the page cache.
    const unflushed = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.journal$/)), hang);
    await world.appendToEach(keys, 1);
    expect(unflushed.hitCount).toBe(1);
    world.kill();
    unflushed.remove();

    const lastLog = world.disk.faults.add(allOf(onOperation('sync'), onPath(/-5\/.*\.log$/)), hang);
    await world.startAndDie(10_000);
    expect(lastLog.hitCount).toBe(1);
    world.powerLoss(new SeededRandom(1), 'drop');
    lastLog.remove();

    await world.start();
    const recovered = keys.slice(0, 5);
    await world.appendToEach(recovered, 2);
    expect(world.log().storedEnd).toBe(3);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    for (const { partition } of recovered) expect(world.log(partition).logEndOffset).toBe(3);
  });

  it('does not restore truncated batches from the journal to a log with corrupt metadata', async () => {
    const world = new LogWorld();
    await world.start();
    const keys = Array.from({ length: 6 }, (_, partition) => keyOf(partition));
    await world.run(world.directory.create(keys));
    for (const baseOffset of [0, 1, 2]) await world.appendToEach(keys, baseOffset);
    await world.run(world.log().truncation.truncateTo(offset(1), { keepCopy: false }));
    world.log().append([batch({ baseOffset: 1, fill: 0x7a })]);
    await world.run(world.log().checkpoints.flush());
    world.kill();
    await world.corruptMetadata();

    const flush = world.disk.faults.add(allOf(onOperation('sync'), onPath(/-0\/.*\.log$/)), hang);
    await world.startAndDie(10_000);
    expect(flush.hitCount).toBe(1);
    world.powerLoss(new SeededRandom(1), 'drop');
    flush.remove();

    await world.start();
    expect(world.log().logEndOffset).toBe(2);
    expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
  });
});

describe('unsynced changes of a killed process, followed by a power loss', () => {
  it.each(['EIO', 'ENOSPC'] as const)(
    'do not lose a recovered batch whose flush had failed with %s',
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

  it('do not bring back the segments of a log that was reset', async () => {
    const world = await twoSegments();
    await killAt(world, onFolderSync(/-0$/, 2), () => world.log().truncation.resetTo(offset(1)));
    await losePowerInFirstWrite(world);
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 1 }]);
  });

  it("do not bring a quarantined log's records into its replacement", async () => {
    const world = await twoSegments();
    await killAt(world, onFolderSync(/quarantine$/), () => world.directory.quarantine(keyOf(0)));
    await world.run(world.directory.quarantine(keyOf(0)));
    await world.create();
    await losePowerInFirstWrite(world);
    expect(world.log().logEndOffset).toBe(0);
  });

  it('do not bring the records of a quarantined folder without metadata into a new log', async () => {
    const world = await twoSegments();
    await world.stop();
    const fs = world.disk.mount();
    await fs.rename(`/data/logs/${logName(keyOf(0))}`, `/data/logs/${logName(keyOf(1))}`);
    await fs.syncDirectory('/data/logs');
    await world.start();
    await killAt(world, onFolderSync(/quarantine$/), () => world.directory.quarantine(keyOf(1)));
    await world.run(world.directory.quarantine(keyOf(1)));
    await losePowerInFirstWrite(world, await world.create(1));
    expect(world.log(1).logEndOffset).toBe(0);
  });

  it('do not bring back deleted records in a log that was reset below them', async () => {
    const world = await twoSegments();
    world.log().setHighWatermark(offset(4));
    await world.stop();
    await world.start();
    await killAt(world, onFolderSync(/-0$/), () => world.log().retention.deleteRecords(offset(4)));
    await world.run(world.log().truncation.resetTo(offset(0)));
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log().logEndOffset).toBe(0);
  });
});

describe('storage startup with missing files', () => {
  it('marks an idle log as damaged when its folder is missing', async () => {
    const world = await afterCleanShutdown();
    await removeLogFolder(world, 0);
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
    // Its verified epoch is cleared, so an election will not prefer it.
    expect([0, 1].map((partition) => world.log(partition).metadata.verifiedEpoch)).toEqual([
      undefined,
      1,
    ]);
    expect([0, 1, 2].map((partition) => world.log(partition).logEndOffset)).toEqual([0, 1, 0]);
  });

  it('fails without changing anything when all log folders are missing', async () => {
    const world = await afterCleanShutdown();
    const fs = world.disk.mount(world.time.clockFor('test'));
    await world.run(fs.rename('/data/logs', '/data/elsewhere'));
    await expect(world.start()).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    world.kill();
    const back = world.disk.mount(world.time.clockFor('test'));
    await world.run(back.removeTree('/data/logs'));
    await world.run(back.rename('/data/elsewhere', '/data/logs'));
    expect(await world.run(back.stat('/data/clean-stop'))).toBeDefined();
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([]);
    expect(world.log(1).logEndOffset).toBe(1);
  });

  it('does not count a half-quarantined log among the missing ones', async () => {
    const world = await afterCleanShutdown();
    await removeLogFolder(world, 1);
    const fs = world.disk.mount(world.time.clockFor('test'));
    await world.run(fs.makeDirectory('/data/quarantine'));
    const name = logName(keyOf(0));
    await world.run(fs.rename(`/data/logs/${name}`, `/data/quarantine/${name}-1`));
    await expect(world.start()).rejects.toThrow('is empty, but 1 log had records there');
  });

  it('succeeds when the operator has quarantined all logs', async () => {
    const world = await afterCleanShutdown();
    const fs = world.disk.mount(world.time.clockFor('test'));
    await world.run(fs.makeDirectory('/data/quarantine'));
    const keys = [keyOf(0), keyOf(1)];
    for (const name of keys.map(logName))
      await world.run(fs.rename(`/data/logs/${name}`, `/data/quarantine/${name}-damaged`));
    await world.start();
    expect(world.directory.damagedLogs()).toEqual(keys);
  });

  it('marks a log as damaged even if an earlier log of the same partition was quarantined', async () => {
    const world = await afterCleanShutdown();
    await world.start();
    await world.run(world.directory.quarantine(keyOf(0)));
    await world.appendSingly(await world.create(), 2, 100);
    await world.stop();
    await removeLogFolder(world, 0);
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
    await world.run(world.directory.quarantine(keyOf(0)));
    expect(world.directory.damagedLogs()).toEqual([]);
  });

  it('marks an active log as damaged even though journal replay recreates its folder', async () => {
    const world = await afterCrash();
    await removeLogFolder(world, 0);
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
  });

  it('still reports the damage after an interrupted startup recreated the folder', async () => {
    const world = await afterCrash();
    await removeLogFolder(world, 0);
    const reads = world.disk.faults.add(allOf(onOperation('read'), onPath(/-0\/.*\.log$/)), hang);
    await world.startAndDie(10_000);
    expect(reads.hitCount).toBe(1);
    world.kill();
    reads.remove();
    await world.start();
    expect(world.log().integrity.damage).toMatchObject({ at: 0 });
  });

  it('marks an active log as damaged even though journal replay recreates its missing segment at full length', async () => {
    const world = await afterCrash();
    const fs = world.disk.mount(world.time.clockFor('test'));
    await world.run(fs.remove(`/data/logs/${logName(keyOf(0))}/00000000000000000000.log`));
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
  });
});
