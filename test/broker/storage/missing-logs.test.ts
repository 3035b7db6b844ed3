/** Folders of logs that are gone while no process runs. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { leaderEpoch } from '../../../proto/model/offset.ts';
import { allOf, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** Three logs, the last of them empty, and a clean stop. */
async function stopped(): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  for (const partition of [0, 1, 2]) await world.create(partition);
  for (const partition of [0, 1]) {
    world.log(partition).append([batch({ baseOffset: 0 })]);
    await world.run(world.log(partition).setVerifiedEpoch(leaderEpoch(1)));
  }
  await world.settle();
  await world.stop();
  return world;
}

async function remove(world: LogWorld, partition: number): Promise<void> {
  const fs = world.disk.mount(world.time.clockFor('hand'));
  await world.run(fs.removeTree(`/data/logs/${logName(keyOf(partition))}`));
}

test('a log whose folder is gone does not pass for whole, though it was at rest', async () => {
  const world = await stopped();
  await remove(world, 0);
  await world.start();
  expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
  // In an election that takes what is left it has nothing to offer.
  expect([0, 1].map((partition) => world.log(partition).verifiedEpoch)).toEqual([undefined, 1]);
  expect([0, 1, 2].map((partition) => world.log(partition).logEndOffset)).toEqual([0, 1, 0]);
});

test('where all folders are gone nothing starts, and nothing is given up', async () => {
  const world = await stopped();
  const fs = world.disk.mount(world.time.clockFor('hand'));
  await world.run(fs.rename('/data/logs', '/data/elsewhere'));
  await expect(world.start()).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
  world.kill();
  const back = world.disk.mount(world.time.clockFor('hand'));
  await world.run(back.removeTree('/data/logs'));
  await world.run(back.rename('/data/elsewhere', '/data/logs'));
  expect(await world.run(back.stat('/data/clean-stop'))).toBeDefined();
  await world.start();
  expect(world.directory.damagedLogs()).toEqual([]);
  expect(world.log(1).logEndOffset).toBe(1);
});

test('a log that was being set aside when the process ended keeps no node from starting', async () => {
  const world = await stopped();
  await remove(world, 1);
  const fs = world.disk.mount(world.time.clockFor('hand'));
  await world.run(fs.makeDirectory('/data/quarantine'));
  const name = logName(keyOf(0));
  await world.run(fs.rename(`/data/logs/${name}`, `/data/quarantine/${name}-1`));
  await expect(world.start()).rejects.toMatchObject({ facts: { logs: '1' } });
});

test('a node starts whose operator has set all its logs aside', async () => {
  const world = await stopped();
  const fs = world.disk.mount(world.time.clockFor('hand'));
  await world.run(fs.makeDirectory('/data/quarantine'));
  const keys = [keyOf(0), keyOf(1)];
  for (const name of keys.map(logName))
    await world.run(fs.rename(`/data/logs/${name}`, `/data/quarantine/${name}-damaged`));
  await world.start();
  expect(world.directory.damagedLogs()).toEqual(keys);
});

test('a log does not pass for whole since a folder of its name was once set aside', async () => {
  const world = await stopped();
  await world.start();
  await world.run(world.directory.quarantine(keyOf(0)));
  await world.appendSingly(await world.create(), 2, 100);
  await world.stop();
  await remove(world, 0);
  await world.start();
  expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
  await world.run(world.directory.quarantine(keyOf(0)));
  expect(world.directory.damagedLogs()).toEqual([]);
});

/** Killed while logs are written whose records speak of what lies in their files; the journal has the rest. */
async function killed(): Promise<LogWorld> {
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

test('a log that was being written does not pass for whole with what the journal has of it', async () => {
  const world = await killed();
  await remove(world, 0);
  await world.start();
  expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
});

test('nor behind a start that has made its folder anew and got no further', async () => {
  const world = await killed();
  await remove(world, 0);
  const reads = world.disk.faults.add(allOf(onOperation('read'), onPath(/-0\/.*\.log$/)), hang);
  await world.startAndDie(10_000);
  expect(reads.hitCount).toBe(1);
  world.kill();
  reads.remove();
  await world.start();
  expect(world.log().damage).toMatchObject({ at: 0 });
});

test('nor where its segment alone is gone, which the journal makes as long as it was', async () => {
  const world = await killed();
  const fs = world.disk.mount(world.time.clockFor('hand'));
  await world.run(fs.remove(`/data/logs/${logName(keyOf(0))}/00000000000000000000.log`));
  await world.start();
  expect(world.directory.damagedLogs()).toEqual([keyOf(0)]);
});
