/** Cuts, deletions and failures of the disk that meet in one log. */
import { expect, test } from 'vitest';
import type { PartitionLog } from '../../../broker/storage/log/partition-log.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { offset } from '../../../proto/model/offset.ts';
import {
  allOf,
  failWith,
  nth,
  onOperation,
  onPath,
  shortTo,
  slowBy,
} from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const segmentFiles = onPath(/\.log$/);

test('a write that fails for want of room just before a cut does not undo the cut', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0 };
  await world.start();
  const log = await world.create();
  log.append([0, 1, 2, 3].map((baseOffset) => batch({ baseOffset, payload: 100 })));
  await world.settle();
  expect(log.storedEnd).toBe(4);
  const full = world.disk.faults.add(allOf(onOperation('write'), segmentFiles), failWith('ENOSPC'));
  log.append([batch({ baseOffset: 4, payload: 100 })]);
  await world.run(log.truncateTo(offset(2), { keepCopy: false }));
  full.remove();
  await world.settle(5_000);
  expect(world.fatal).toBeUndefined();
  expect(log.logEndOffset).toBe(2);
  expect(log.storedEnd).toBe(2);
});

test('what found no room stays away after a power loss, though a flush made a part of it durable', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0 };
  world.config = { ...world.config, segmentBytes: 1000 };
  await world.start();
  await world.appendSingly(await world.create(), 1, 700);
  world.disk.faults.add(allOf(onOperation('sync'), onPath(/0\.log$/)), slowBy(20));
  const nextSegment = allOf(onOperation('write'), onPath(/2\.log$/));
  world.disk.faults.add(allOf(nextSegment, nth(1)), shortTo(200));
  world.disk.faults.add(allOf(nextSegment, nth(1)), slowBy(10));
  const full = world.disk.faults.add(allOf(nextSegment, nth(2)), failWith('ENOSPC'));
  const payloads = [100, 100, 600];
  world.log().append(payloads.map((payload, at) => batch({ baseOffset: 1 + at, payload })));
  await world.settle(1_000);
  expect(full.hitCount).toBe(1);
  expect(world.log().logEndOffset).toBe(2);
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.log().logEndOffset).toBe(2);
});

for (const [name, work] of [
  ['deleting records', (world: LogWorld) => world.log().deleteRecords(offset(2))],
  ['a cut', (world: LogWorld) => world.log().truncateTo(offset(3), { keepCopy: false })],
  ['a flush', (world: LogWorld) => world.log().flush()],
] as const) {
  test(`a flush that fails in ${name} is fatal and is never tried again`, async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0 };
    world.config = { ...world.config, flush: 'os' };
    await world.start();
    const log = await world.create();
    log.append([0, 1, 2, 3].map((baseOffset) => batch({ baseOffset, payload: 100 })));
    await world.settle();
    log.setHighWatermark(offset(3));
    const before = world.disk.countOf('sync');
    world.disk.faults.add(allOf(onOperation('sync'), segmentFiles, nth(1)), failWith('EIO'));
    await expect(world.run(work(world) as Promise<unknown>)).rejects.toMatchObject({
      errno: 'EIO',
    });
    await world.settle(20_000);
    expect(world.fatal).toMatchObject({ errno: 'EIO' });
    expect(world.disk.countOf('sync')).toBe(before + 1);
  });
}

test('what a damaged log could not write does not keep the tails of others in memory', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 10_000 };
  await world.start();
  const damaged = await world.create(0);
  await world.create(1);
  damaged.append([batch({ baseOffset: 0, payload: 100 })]);
  await world.settle();
  const [name] = await world.files(0);
  await world.stop();
  const fs = world.disk.mount(world.time.clockFor('hand'));
  const path = `/data/logs/${damaged.key.topicId}-0/${name}`;
  const file = await world.run(fs.open(path, 'write'));
  await world.run(file.truncate(10));
  await world.run(file.close());
  await world.start();
  const failures: string[] = [];
  world.log(0).setListener({ onStored() {}, onFailure: ({ code }) => failures.push(code) });
  expect(world.log(0).append([batch({ baseOffset: 1, payload: 100 })]).kind).toBe('accepted');
  await world.settle(1_000);
  expect(failures).toEqual(['DAMAGED_LOG']);

  const log = world.log(1);
  for (let at = 0; at < 100; at++) log.append([batch({ baseOffset: at, payload: 1_000 })]);
  await world.settle(1_000);
  expect(log.storedEnd).toBe(100);
  const reads = world.disk.countOf('read');
  await world.run(Promise.resolve(log.read({ from: offset(0), maxBytes: 1, upTo: offset(1) })));
  expect(world.disk.countOf('read')).toBeGreaterThan(reads);
});

test('a log at rest whose record went bad is found again in its files, and is suspect', async () => {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  log.append([0, 1, 2].map((baseOffset) => batch({ baseOffset, payload: 100 })));
  await world.settle();
  await world.stop();
  await world.spoilRecord();

  await world.start();
  expect(world.log().logEndOffset).toBe(3);
  expect(world.log().damage).toMatchObject({ at: 3 });
  expect(world.directory.damagedLogs()).toHaveLength(1);
});

test('a log that is let go while it is being opened for a reader is not opened twice', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 100 };
  await world.start();
  const log = await world.create();
  log.append([batch({ baseOffset: 0, payload: 100 })]);
  await world.settle();
  await world.stop();
  await world.start();
  const folder = new RegExp(`${log.key.topicId}-0$`);
  world.disk.faults.add(allOf(onOperation('list'), onPath(folder), nth(1)), slowBy(500));
  const read = world.log().read({ from: offset(0), maxBytes: 10, upTo: offset(1) });
  await world.settle(200);
  world.log().append([batch({ baseOffset: 1, payload: 100 })]);
  await world.settle(1_000);
  expect((await world.run(Promise.resolve(read))).endOffset).toBe(1);
  expect(world.log().storedEnd).toBe(2);
  await world.crash();
  const last = world.log().read({ from: offset(1), maxBytes: 10, upTo: offset(2) });
  expect((await world.run(Promise.resolve(last))).endOffset).toBe(2);
});

test('a log that was removed is not opened again by whoever still holds it', async () => {
  const world = new LogWorld();
  await world.start();
  const old = await world.create();
  old.append([0, 1].map((baseOffset) => batch({ baseOffset, payload: 100 })));
  await world.settle();
  old.setHighWatermark(offset(2));
  const stored = world.log();
  const leaving = world.directory.delete([keyOf(0)]);
  expect(world.directory.get(keyOf(0))).toBeUndefined();
  await world.run(leaving);
  const again = await world.create();
  again.append([0, 1, 2].map((baseOffset) => batch({ baseOffset, payload: 200 })));
  await world.settle();
  const request = { from: offset(0), maxBytes: 10, upTo: offset(1) };
  const late = Promise.resolve().then(() => stored.read(request));
  await expect(world.run(late)).rejects.toBeInstanceOf(HighwaterError);
  await world.stop();
  await world.start();
  expect(world.log().logEndOffset).toBe(3);
  const whole = world.log().read({ from: offset(0), maxBytes: 10_000, upTo: offset(3) });
  expect((await world.run(Promise.resolve(whole))).endOffset).toBe(3);
});

test('logs that are deleted together are gone with all their files, and the next keeps its own', async () => {
  const world = new LogWorld();
  await world.start();
  for (const partition of [0, 1, 2]) {
    const log = await world.create(partition);
    log.append([batch({ baseOffset: 0, payload: 100 })]);
    await world.run(log.flush());
  }
  await world.run(world.directory.delete([keyOf(0), keyOf(2)]));
  await world.crash();
  expect([...world.directory.keys()]).toEqual([keyOf(1)]);
  expect(world.log(1).logEndOffset).toBe(1);
  const logs = await world.run(world.disk.mount(world.clock).list('/data/logs'));
  expect(logs).toEqual([logName(keyOf(1))]);
});

test('a log that lost its first and its last file does not begin where the rest does', async () => {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 6, 200);
  await world.run(log.flush());
  world.kill();
  const names = await world.files();
  expect(names).toHaveLength(6);
  const fs = world.disk.mount(world.time.clockFor('hand'));
  for (const name of [names[0], names[5]]) {
    await world.run(fs.remove(`/data/logs/${log.key.topicId}-0/${name}`));
  }
  await world.start();
  expect(world.log()).toMatchObject({ logStartOffset: 0, logEndOffset: 0, damage: { at: 0 } });
  expect(world.directory.recovered[0]?.keptPaths).toHaveLength(4);
});

test.each<[string, (log: PartitionLog) => unknown]>([
  ['read', (log) => log.read({ from: offset(2), maxBytes: 1, upTo: offset(3) })],
  ['cut behind what is left', (log) => log.truncateTo(offset(3), { keepCopy: false })],
])(
  'a log at rest that lost its last file, and is to be %s, is found damaged by the next start',
  async (_, use) => {
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 1000 };
    world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
    await world.start();
    await world.appendSingly(await world.create(), 3, 600);
    await world.stop();
    await world.start();
    const last = `/data/logs/${logName(keyOf(0))}/${(await world.files()).at(-1)}`;
    await world.run(world.disk.mount(world.clock).remove(last));
    const using = Promise.resolve(use(world.log()));
    await expect(world.run(using)).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
    await world.crash();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 2 }]);
    await world.run(world.log().resetTo(offset(10)));
  },
);

test('what a cut has kept aside is there after a power loss', async () => {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 2, 100);
  await world.run(world.log().truncateTo(offset(1), { keepCopy: true }));
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(await world.run(world.disk.mount(world.clock).list('/data/kept'))).toHaveLength(1);
});

test('so it is where another log has made the folder for it, and not flushed its name yet', async () => {
  const world = new LogWorld();
  await world.start();
  for (const partition of [0, 1]) await world.appendSingly(await world.create(partition), 2, 100);
  world.disk.faults.add(
    allOf(onOperation('sync-directory'), onPath(/^\/data$/), nth(1)),
    slowBy(500),
  );
  void world.log(0).truncateTo(offset(1), { keepCopy: true });
  await world.settle();
  await world.run(world.log(1).truncateTo(offset(1), { keepCopy: true }));
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(await world.run(world.disk.mount(world.clock).list('/data/kept'))).toHaveLength(1);
});
