/** What is on its way into the journal has its place in a segment already, and keeps it. */
import { expect, test } from 'vitest';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  shortTo,
} from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

const minute = 60_000;
const logCount = 24;

/** Logs that the journal serves, a second before the time of their segments is over. */
async function aboutToRoll() {
  const world = new LogWorld();
  world.limits = { checkpointMs: 1_000 * minute };
  world.config = { ...world.config, segmentMs: 10 * minute };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  const appendToAll = (baseOffset: number): void => {
    for (let partition = 0; partition < logCount; partition++)
      world.log(partition).append([batch({ baseOffset, payload: 100 })]);
  };
  for (const at of [0, 1]) {
    appendToAll(at);
    await world.settle();
  }
  expect(world.usesJournal).toBe(true);
  await world.settle(10 * minute - 1_000);
  return { world, appendToAll };
}

test('a segment whose time is over while the journal is written takes what that places in it', async () => {
  const { world, appendToAll } = await aboutToRoll();
  const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.journal$/)), hang);
  appendToAll(2);
  await world.settle(2_000);
  expect(slow.hitCount).toBe(1);
  appendToAll(3);
  await world.settle();
  slow.remove();
  await world.settle(1_000);
  expect(world.log().storedEnd).toBe(4);
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(new Set(world.directory.recovered.map(({ verdict }) => verdict))).toEqual(
    new Set(['whole']),
  );
  expect(world.log().logEndOffset).toBe(4);
});

test('so it does where the block finds no room, and is whole nevertheless', async () => {
  const { world, appendToAll } = await aboutToRoll();
  const { faults } = world.disk;
  const isJournalWrite = allOf(onOperation('write'), onPath(/\.journal$/));
  faults.add(allOf(isJournalWrite, nth(1)), shortTo(8_000));
  const full = faults.add(allOf(isJournalWrite, nth(2)), failWith('ENOSPC'));
  const slow = faults.add(isJournalWrite, hang);
  appendToAll(2);
  await world.settle(2_000);
  slow.remove();
  await world.settle();
  expect(full.hitCount).toBe(1);
  expect(world.log().storedEnd).toBe(3);
  await world.crash();
  expect(world.directory.damagedLogs()).toEqual([]);
  expect(world.log().logEndOffset).toBe(3);
});
