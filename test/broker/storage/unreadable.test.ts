/** A place on the disk that cannot be read any more, below a sealed segment: the commonest end of a disk. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { failWith, onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** The disk cannot read one byte of a file, nor anything together with it. */
function loseByte(world: LogWorld, file: string, at: number): void {
  world.disk.faults.add(
    ({ kind, path, bytes, position = 0 }) =>
      kind === 'read' && path.endsWith(file) && position <= at && position + bytes > at,
    failWith('EIO'),
  );
}

/** Ten committed batches, two to a segment; the second of the second segment has a bad place. */
async function unreadable(file = '02.log'): Promise<LogWorld> {
  const world = new LogWorld();
  const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 0 };
  world.config = { ...world.config, segmentBytes: 1500, retentionMs: -1, compaction };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  await world.appendSingly(await world.create(), 10, 600);
  world.log().setHighWatermark(offset(10));
  await world.run(world.log().flush());
  // Indexes are lost with it: whoever looks for a place has to read the segment.
  await world.crash();
  loseByte(world, file, 900);
  return world;
}

test('it is damage from there on, which is cut and filled again', async () => {
  const world = await unreadable();
  const found = await world.run(world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)));
  expect(found?.damage).toMatchObject({ at: 3, reason: 'unreadable disk sector' });
  const log = world.log();
  await world.run(log.markDamage(offset(3)));
  log.setHighWatermark(offset(3));
  expect(await world.run(log.truncateTo(offset(3), { keepCopy: false }))).toBe(3);
  log.append([batch({ baseOffset: 3, payload: 100 })]);
  await world.settle();
  expect(log.storedEnd).toBe(4);
  expect(world.fatal).toBeUndefined();
});

test('where the log is still written to it goes on, and is cut there and filled again', async () => {
  const world = await unreadable('08.log');
  const log = world.log();
  log.append([batch({ baseOffset: 10, payload: 100 })]);
  await world.settle();
  expect(log.storedEnd).toBe(11);
  const path = `/data/logs/${logName(keyOf(0))}/00000000000000000008.log`;
  const throttle = new TokenBucket(world.clock, 1e9);
  const found = await world.run(world.directory.scrub(keyOf(0), throttle, path));
  expect(found?.damage).toMatchObject({ at: 9, reason: 'unreadable disk sector' });
  await world.run(log.markDamage(offset(9)));
  log.setHighWatermark(offset(9));
  expect(await world.run(log.truncateTo(offset(9), { keepCopy: false }))).toBe(9);
  expect(world.fatal).toBeUndefined();
});

test('a start after a crash leaves it to the search for damage, and keeps what lies behind', async () => {
  const world = await unreadable('08.log');
  world.log().append([batch({ baseOffset: 10, payload: 100 })]);
  await world.settle();
  await world.crash();
  expect(world.log().logEndOffset).toBe(11);
  const found = await world.run(world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)));
  expect(found?.damage).toMatchObject({ at: 9 });
});

test('a start that has to read it for its producers begins again with what lies before the place', async () => {
  const world = await unreadable('08.log');
  world.log().append([batch({ baseOffset: 10 })]);
  const flushed = world.log().flush();
  // Behind the snapshot of that checkpoint, and in the write that it waits for.
  world.stores.faults.add(onOperation('commit'), slowBy(100));
  await world.settle();
  world.log().append([batch({ baseOffset: 11 })]);
  await world.run(flushed);
  await world.crash();
  expect(world.log()).toMatchObject({ logEndOffset: 9, damage: { at: 9 } });
});

test('a time is not looked for behind it, also where much was written since', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  await world.appendSingly(await world.create(), 2, 600);
  await world.run(world.log().flush());
  await world.crash();
  loseByte(world, '00.log', 900);
  for (const [at, timestamp] of [100, 500, 500].entries()) {
    world.log().append([batch({ baseOffset: 2 + at, payload: 70_000, timestamp })]);
    await world.settle();
  }
  const lookup = world.run(world.log().findTimestamp(500));
  await expect(lookup).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
});

test('a log that is not known to be damaged is not cut further back than it is asked to be', async () => {
  const world = await unreadable();
  world.log().setHighWatermark(offset(2));
  // Offset 3 is inside the batch that cannot be read: its place is not known.
  const cut = world.run(world.log().truncateTo(offset(3), { keepCopy: false }));
  await expect(cut).rejects.toMatchObject({ errno: 'EIO' });
  expect(world.log().logEndOffset).toBe(10);
});

test('compaction leaves it to the search for damage, and the node goes on', async () => {
  const world = await unreadable();
  const request = {
    throttle: new TokenBucket(world.clock, 1e9),
    maxMapBytes: 1e5,
    mayDropTombstones: true,
  };
  const report = await world.run(world.directory.compact(keyOf(0), request));
  expect(report).toMatchObject({ kind: 'damaged', damage: { reason: 'unreadable disk sector' } });
  expect(world.fatal).toBeUndefined();
});

test('a node starts though it cannot read what a log was given last, and knows what is missing', async () => {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 4, 6000);
  world.kill();
  loseByte(world, '00.log', 13_000);
  await world.start();
  expect(world.log()).toMatchObject({ logEndOffset: 2, damage: { at: 2 } });
  const [kept] = world.directory.recovered.flatMap(({ keptPaths }) => keptPaths);
  // All but the block around the place is there for whoever wants to repair it.
  const bytes = world.disk.file(kept ?? '').content();
  expect(bytes.filter((byte) => byte === 0x61).length).toBeGreaterThan(2 * 6000 - 4096 - 1);
});

test('a second such place below the one that is cut keeps nobody from cutting, nor from going on', async () => {
  const world = await unreadable();
  loseByte(world, '06.log', 900);
  const path = `/data/logs/${logName(keyOf(0))}/00000000000000000006.log`;
  const found = await world.run(
    world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9), path),
  );
  expect(found?.damage).toMatchObject({ at: 7 });
  const log = world.log();
  await world.run(log.markDamage(offset(7)));
  log.setHighWatermark(offset(7));
  expect(await world.run(log.truncateTo(offset(7), { keepCopy: false }))).toBe(7);
  log.append([batch({ baseOffset: 7, payload: 100 })]);
  await world.settle();
  expect(log.storedEnd).toBe(8);
  expect(world.fatal).toBeUndefined();
});

test('a segment that cannot be read expires like others, by the time of its last write', async () => {
  const world = await unreadable('00.log');
  const log = world.log();
  log.configure({ ...world.config, retentionMs: 1_000 });
  await world.settle(100_000);
  expect(await world.run(log.applyRetention())).toBe(10);
});

test('one within a batch that is cut short does not keep the node from starting', async () => {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 4, 6_000);
  world.kill();
  const file = `/data/logs/${logName(keyOf(0))}/${'0'.repeat(20)}.log`;
  truncateFile(world.disk, file, 23_000);
  loseByte(world, file, 22_900);
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 3 }]);
});
