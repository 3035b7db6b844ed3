/** A disk that has no room for segments; the journal, whose files are there already, may have some. */
import { expect, test } from 'vitest';
import type { LogLimits } from '../../../broker/storage/log-config.ts';
import { offset } from '../../../proto/model/offset.ts';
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
import { keyOf, LogWorld } from './log-world.ts';

const logCount = 24;
const onSegmentWrite = allOf(onOperation('write'), onPath(/\.log$/));

/** Logs that are all open and busy, so that the journal stores what they take. */
async function crowded(limits: Partial<LogLimits> = {}): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, ...limits };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  for (let round = 0; round < 2; round++) {
    appendToAll(world, round, 100);
    await world.settle();
  }
  expect(world.usesJournal).toBe(true);
  return world;
}

function appendToAll(world: LogWorld, baseOffset: number, payload: number): void {
  const timestamp = 5 * baseOffset;
  for (let partition = 0; partition < logCount; partition++) {
    world.log(partition).append([batch({ baseOffset, payload, timestamp })]);
  }
}

test('what the journal stored waits for room in its segment, and nothing more is taken meanwhile', async () => {
  const world = await crowded();
  const full = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  const unknown = world.disk.faults.add(onOperation('free-bytes'), failWith('EIO'));
  appendToAll(world, 2, 100);
  await world.settle(1);
  expect(world.log(0).storedEnd).toBe(3);
  const flushed = world.log(0).flush();
  await world.settle(5_000);
  expect(full.hitCount).toBeGreaterThan(1);
  expect(world.fatal).toBeUndefined();
  expect(world.log(0).logEndOffset).toBe(3);
  // It can be read, and is found by its time.
  expect(await world.run(world.log(0).findTimestamp(9))).toMatchObject({ baseOffset: 2 });
  expect(world.log(0).append([batch({ baseOffset: 3, payload: 100 })])).toEqual({
    kind: 'rejected',
    code: 'DISK_FULL',
  });

  full.remove();
  unknown.remove();
  await world.run(flushed);
  await world.settle(1_000);
  // The disk is asked when somebody wants room, who does not wait for its answer.
  world.log(0).append([batch({ baseOffset: 3, payload: 100 })]);
  await world.settle(1_000);
  expect(world.log(0).append([batch({ baseOffset: 3, payload: 100 })])).toMatchObject({
    kind: 'accepted',
  });
  await world.settle();
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.log(0).logEndOffset).toBe(4);
});

test('what the journal is storing when its segment has no room for it is kept', async () => {
  const world = await crowded();
  const log = world.log(0);
  await world.run(log.flush());
  const told: unknown[] = [];
  log.setListener({ onStored: (end) => told.push(end), onFailure: ({ code }) => told.push(code) });
  const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.journal$/)), hang);
  const full = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  appendToAll(world, 2, 100);
  await world.settle(1);
  // The log has to write while the journal's round is under way.
  const flushed = log.flush();
  await world.settle();
  expect(full.hitCount).toBe(1);
  slow.remove();
  await world.run(flushed);
  expect(told).toEqual([3]);
  full.remove();
  await world.settle(5_000);
  expect(world.fatal).toBeUndefined();
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.log(0).logEndOffset).toBe(3);
});

test('the journal keeps what its segment has failed to take, however long the cut back takes', async () => {
  const world = await crowded({ journalFileBytes: 16_384, maxJournalFiles: 2 });
  const itsFile = onPath(/-0\/.*\.log$/);
  world.disk.faults.add(allOf(onOperation('write'), itsFile), failWith('EIO'));
  const cutBack = world.disk.faults.add(allOf(onOperation('truncate'), itsFile), hang);
  appendToAll(world, 2, 100);
  await world.settle();
  expect(world.log(0).storedEnd).toBe(3);
  void world
    .log(0)
    .flush()
    .catch(() => undefined);
  await world.settle();
  expect(cutBack.hitCount).toBe(1);
  // The others go round the ring.
  const others = Array.from({ length: logCount - 1 }, (_, at) => keyOf(at + 1));
  for (let at = 3; at < 20; at++) await world.appendToEach(others, at);
  world.kill();
  world.disk.faults.clear();
  await world.start();
  expect(world.log(0).logEndOffset).toBe(3);
});

test('a disk that has no room for the journal either is waited for, and the journal is used again', async () => {
  const world = await crowded();
  const full = world.disk.faults.add(onOperation('write'), failWith('ENOSPC'));
  appendToAll(world, 2, 100);
  await world.settle(2_000);
  expect(world.fatal).toBeUndefined();
  expect(world.log(0).storedEnd).toBe(2);

  full.remove();
  await world.settle(2_000);
  expect(world.log(0).storedEnd).toBe(3);
  for (const round of [3, 4]) {
    appendToAll(world, round, 100);
    await world.settle();
  }
  // Only the journal can store these.
  world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), hang);
  appendToAll(world, 5, 100);
  await world.settle(5);
  expect(world.log(0).storedEnd).toBe(6);
  world.powerLoss(new SeededRandom(1), 'drop');
  world.disk.faults.clear();
  await world.start();
  const { recovered } = world.directory;
  expect(recovered.filter((one) => one.verdict === 'whole' && one.logEndOffset === 6)).toHaveLength(
    logCount,
  );
});

test('what a full disk refused does not come back from the journal over what was stored later', async () => {
  const world = await crowded();
  const log = world.log(0);
  await world.run(log.flush());
  // The block is there but for the zeros behind it: a start after a crash finds it whole.
  const isJournalWrite = allOf(onOperation('write'), onPath(/\.journal$/));
  const short = world.disk.faults.add(allOf(isJournalWrite, nth(1)), shortTo(8_000));
  const full = [
    world.disk.faults.add(allOf(isJournalWrite, nth(2)), failWith('ENOSPC')),
    world.disk.faults.add(onSegmentWrite, failWith('ENOSPC')),
  ];
  appendToAll(world, 2, 100);
  await world.settle();
  expect(short.hitCount).toBe(1);
  expect(log.logEndOffset).toBe(2);
  for (const fault of full) fault.remove();
  // Another log has not written yet what the journal holds of it, which is needed until then.
  world.disk.faults.add(allOf(onOperation('write'), onPath(/-1\/.*\.log$/)), hang);
  log.append([]);
  await world.settle(2_000);

  const later = batch({ baseOffset: 2, payload: 100, fill: 0x7a });
  expect(log.append([later]).kind).toBe('accepted');
  await world.settle();
  expect(log.storedEnd).toBe(3);
  world.kill();
  world.disk.faults.clear();
  await world.start();
  const read = world.log(0).read({ from: offset(2), maxBytes: 1e6, upTo: offset(3) });
  expect((await world.run(Promise.resolve(read))).buffers).toEqual([later]);
});

test('a start that has no room for what the journal keeps says so, and succeeds once there is', async () => {
  const world = await crowded();
  appendToAll(world, 2, 100);
  await world.settle(5);
  world.powerLoss(new SeededRandom(1), 'drop');
  const full = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  await expect(world.start()).rejects.toMatchObject({
    code: 'DISK_FULL',
    facts: { path: '/data' },
  });
  world.kill();
  full.remove();
  await world.start();
  expect(world.log(0).logEndOffset).toBe(3);
});
