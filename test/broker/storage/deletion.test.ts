/** Records are deleted: what stays of the files, and what is known of the log afterwards. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import {
  type FileOperation,
  failWith,
  hang,
  onOperation,
} from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

async function smallSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000 };
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  await world.create();
  return world;
}

test('a segment that is sealed while all of it is deleted stays: recovery begins in it', async () => {
  const world = await smallSegments();
  const log = world.log();
  log.append([batch({ baseOffset: 0, payload: 100 })]);
  await world.run(log.flush());
  log.setHighWatermark(offset(1));
  world.stores.flushMs = 5;
  const deleting = log.deleteRecords(offset(1));
  // The log was flushed for it; what is left of it is its own commit.
  await world.settle(7);
  log.append([batch({ baseOffset: 1, payload: 250 })]);
  await world.run(deleting);
  await world.settle(20);
  expect(log.storedEnd).toBe(2);
  await world.crash();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 2 }]);
  expect(world.log().damage).toBeUndefined();
});

test('a log that rolls twice while it is flushed for a deletion is whole after a crash', async () => {
  const world = await smallSegments();
  const log = world.log();
  await world.appendSingly(log, 1, 200);
  log.setHighWatermark(offset(1));
  const slow = world.stores.faults.add(onOperation('commit'), hang);
  const deleting = log.deleteRecords(offset(1));
  await world.settle();
  log.append([1, 2].map((baseOffset) => batch({ baseOffset, payload: 200 })));
  await world.settle();
  slow.remove();
  await world.run(deleting);
  expect(await world.files()).toHaveLength(2);
  await world.crash();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 3 }]);
});

test('nothing stays on the disk of a log whose records were all deleted', async () => {
  const world = await smallSegments();
  const log = world.log();
  await world.appendSingly(log, 3, 200);
  log.setHighWatermark(offset(3));
  expect(await world.run(log.deleteRecords(offset(3)))).toBe(3);
  expect([log.bytes, await world.files()]).toEqual([0, []]);
  log.append([batch({ baseOffset: 3 })]);
  await world.settle();
  await world.crash();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 4 }]);
  expect(world.log().logStartOffset).toBe(3);
});

test('a log at rest is as large as what retention left of it, and is not opened for that again', async () => {
  const world = await smallSegments();
  const log = world.log();
  await world.appendSingly(log, 5, 200);
  log.setHighWatermark(offset(5));
  await world.settle(5_000);
  const full = log.bytes;
  log.configure({ ...world.config, retentionMs: -1, retentionBytes: 600 });
  expect(world.directory.mayExpire(log.key)).toBe(true);
  expect(await world.run(log.applyRetention())).toBe(2);
  await world.settle(5_000);
  expect(log.bytes).toBe((full * 3) / 5);
  log.configure({ ...world.config, retentionMs: 0 });
  expect(await world.run(log.applyRetention())).toBe(5);
  await world.settle(5_000);
  expect(log.bytes).toBe(0);
  expect(world.directory.mayExpire(log.key)).toBe(false);
});

test('records expire although nothing was written since the crash that left them', async () => {
  const world = await smallSegments();
  world.config = { ...world.config, retentionMs: 60_000 };
  await world.appendSingly(world.log(), 3, 200);
  await world.crash();
  const log = world.log();
  log.setHighWatermark(offset(3));
  await world.settle(5_000);
  expect(world.directory.mayExpire(log.key)).toBe(true);
  expect(await world.run(log.applyRetention())).toBe(3);
});

test('records without a timestamp are as old as the last write to their segment', async () => {
  const world = await smallSegments();
  world.config = { ...world.config, retentionMs: 60_000 };
  const log = world.log();
  log.configure(world.config);
  for (let at = 0; at < 3; at++) {
    const timestamp = at < 2 ? -1 : world.clock.wall();
    log.append([batch({ baseOffset: at, payload: 200, timestamp })]);
    await world.settle(20_000);
  }
  log.setHighWatermark(offset(3));
  expect(await world.run(log.applyRetention())).toBe(0);
  await world.settle(10_000);
  expect(await world.run(log.applyRetention())).toBe(1);
  await world.settle(20_000);
  expect(await world.run(log.applyRetention())).toBe(2);
});

test('a log that somebody only looked into is let go again', async () => {
  const world = await smallSegments();
  const log = world.log();
  await world.appendSingly(log, 3, 200);
  await world.settle(5_000);
  const looks = [
    () => log.findTimestamp(0),
    () => log.bytesBetween(offset(0), offset(3)),
    () => log.applyRetention(),
  ];
  for (const look of looks) {
    const before = world.disk.countOf('list');
    await world.run<unknown>(look());
    // Nothing of it was in memory any more.
    expect(world.disk.countOf('list')).toBeGreaterThan(before);
    await world.settle(5_000);
  }
});

test('a start finishes the deletion of logs whose folders a crash has left', async () => {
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
  expect(world.directory.strays).toEqual([]);
  expect(await world.run(world.disk.mount(world.clock).list('/data/logs'))).toEqual([
    logName(keyOf(1)),
  ]);
  // What is made in its place is another log, and stays.
  await world.create();
  world.log().append([batch({ baseOffset: 0 })]);
  await world.settle();
  await world.crash();
  expect(world.log().logEndOffset).toBe(1);
});

test('a deletion of records after storage has failed leaves a log that is whole', async () => {
  const world = await smallSegments();
  const [log, other] = [world.log(), await world.create(1)];
  await world.appendSingly(log, 3, 200);
  log.setHighWatermark(offset(3));
  const broken = world.disk.faults.add(onOperation('sync'), failWith('EIO'));
  await world.appendSingly(other, 1, 200);
  expect(world.fatal).toBeDefined();
  broken.remove();
  await world.run(log.deleteRecords(offset(2)).catch(() => undefined));
  await world.crash();
  expect(world.log().logEndOffset).toBe(3);
  expect(world.log().damage).toBeUndefined();
});

async function withEightSegments(): Promise<LogWorld> {
  const world = await smallSegments();
  await world.appendSingly(world.log(), 8, 200);
  world.log().setHighWatermark(offset(8));
  await world.settle(2_000);
  return world;
}

test.each([3, 6])(
  'files that could not be removed go with a later deletion up to %i',
  async (to) => {
    const world = await withEightSegments();
    const fault = world.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
    await expect(world.run(world.log().deleteRecords(offset(3)))).rejects.toThrow('ENOSPC');
    fault.remove();
    await world.run(world.log().deleteRecords(offset(to)));
    expect(await world.run(world.files())).toHaveLength(8 - to);
    expect(world.fatal).toBeUndefined();
  },
);

test('a folder that the disk fails to flush behind a deletion is fatal, as any flush (rule B5.2)', async () => {
  const world = await withEightSegments();
  world.disk.faults.add(onOperation('sync-directory'), failWith('EIO'));
  await expect(world.run(world.log().deleteRecords(offset(3)))).rejects.toThrow('EIO');
  expect(world.fatal).toBeDefined();
});

test('a file that could not be removed does not take a later one of its name along', async () => {
  const world = await withEightSegments();
  const log = world.log();
  const fault = world.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
  await expect(world.run(log.deleteRecords(offset(6)))).rejects.toThrow('ENOSPC');
  fault.remove();
  await world.run(log.resetTo(offset(0)));
  await world.appendSingly(log, 8, 200);
  log.setHighWatermark(offset(8));
  await world.run(log.deleteRecords(offset(1)));
  expect(await world.run(world.files())).toHaveLength(7);
});
