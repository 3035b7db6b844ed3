/** On a full disk that makes room which can: nothing waits for bytes that find none. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { allOf, failWith, onOperation, onPath, slowBy } from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const onSegmentWrite = allOf(onOperation('write'), onPath(/\.log$/));
const logCount = 24;

/** So many logs are busy that the journal stores what they take. */
async function crowded(rounds: { count: number; payload: number }): Promise<LogWorld> {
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

/** Each log has 8 records in its files and one, acknowledged, that finds no room there. */
async function full(): Promise<LogWorld> {
  const world = await crowded({ count: 8, payload: 300 });
  world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  appendToAll(world, 8, 10);
  await world.settle(2);
  expect(world.log().storedEnd).toBe(9);
  world.log().setHighWatermark(offset(9));
  return world;
}

test('records are deleted as far as they are in files, and the rest is refused for now', async () => {
  const world = await full();
  const files = await world.run(world.files());
  expect(await world.run(world.log().deleteRecords(offset(6)))).toBe(6);
  expect((await world.run(world.files())).length).toBeLessThan(files.length);
  const all = world.run(world.log().deleteRecords(offset(9)));
  await expect(all).rejects.toMatchObject({ code: 'DISK_FULL', retriable: true });
  expect(world.log().logStartOffset).toBe(8);
  expect(world.fatal).toBeUndefined();
});

test('of deletions that are made as one, only those are refused that reach beyond the files', async () => {
  const world = await full();
  const asked = [6, 10, 9, 7].map((to) => world.log().deleteRecords(offset(to)));
  expect(await world.run(Promise.allSettled(asked))).toMatchObject([
    { value: 6 },
    { reason: { code: 'OFFSET_OUT_OF_RANGE' } },
    { reason: { code: 'DISK_FULL' } },
    { value: 8 },
  ]);
});

test('one that asks for nothing new waits for the others, and does not fail with them', async () => {
  const world = await full();
  world.disk.faults.add(onOperation('remove'), failWith('EIO'));
  const asked = [6, 0].map((to) => world.log().deleteRecords(offset(to)));
  expect(await world.run(Promise.allSettled(asked))).toMatchObject([
    { status: 'rejected' },
    { value: 6 },
  ]);
});

test('a log whose records are deleted just as room comes is not taken for damaged after a crash', async () => {
  const world = await full();
  world.disk.faults.add(allOf(onOperation('sync'), onPath(/-0\/.*\.log$/)), slowBy(600));
  const deleting = world.log().deleteRecords(offset(9));
  await world.settle();
  world.disk.faults.clear();
  expect(await world.run(deleting)).toBe(9);
  await world.crash();
  expect(world.directory.damagedLogs()).toEqual([]);
});

test('a log is cut, or begins anew, without waiting for room for what it drops', async () => {
  const world = await crowded({ count: 8, payload: 300 });
  world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  appendToAll(world, 8, 10);
  await world.settle(2);
  expect(await world.run(world.log(0).truncateTo(offset(7), { keepCopy: false }))).toBe(7);
  await world.run(world.log(1).resetTo(offset(20)));
  expect(world.fatal).toBeUndefined();
  world.powerLoss(new SeededRandom(1), 'drop');
  world.disk.faults.clear();
  await world.start();
  expect([0, 1, 2].map((at) => world.log(at).logEndOffset)).toEqual([7, 20, 9]);
});

test('a topic is deleted while its bytes wait for room', async () => {
  const world = await full();
  const flushing = world.log().flush();
  await world.settle(2_000);
  await world.run(world.directory.delete([keyOf(0)]));
  await world.run(flushing);
  expect(world.fatal).toBeUndefined();
});

test.each([
  ['deleted', (world: LogWorld) => world.directory.delete([keyOf(18), keyOf(19)])],
  ['cut', (world: LogWorld) => world.log(18).truncateTo(offset(2), { keepCopy: false })],
] as const)(
  'a node stops whose full journal waited for the bytes of a log that was %s',
  async (_, drop) => {
    const world = await crowded({ count: 3, payload: 100 });
    const noRoom = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
    for (let round = 3; round < 8; round++) {
      appendToAll(world, round, 100);
      await world.settle(2);
    }
    await world.settle(100);
    expect(noRoom.hitCount).toBeGreaterThan(0);
    await world.run<unknown>(drop(world));
    noRoom.remove();
    await world.settle(10_000);
    await world.run(world.directory.close({ brokerEpoch: undefined }));
    expect(world.fatal).toBeUndefined();
  },
);
