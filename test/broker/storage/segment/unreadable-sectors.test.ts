import { describe, expect, it } from 'vitest';
import { logName } from '../../../../broker/storage/log-key.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { truncateFile } from '../../../support/runtime/disk-damage.ts';
import { failWith, onOperation, slowBy } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

/** Fails every read that includes byte `at` of the file. */
function makeUnreadable(world: LogWorld, file: string, at: number): void {
  world.disk.faults.add(
    ({ kind, path, bytes, position = 0 }) =>
      kind === 'read' && path.endsWith(file) && position <= at && position + bytes > at,
    failWith('EIO'),
  );
}

/** Ten committed batches, two per segment. The second batch of `file` is unreadable. */
async function logWithBadSector(file = '02.log'): Promise<LogWorld> {
  const world = new LogWorld();
  const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 0 };
  world.config = { ...world.config, segmentBytes: 1500, retentionMs: -1, compaction };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  await world.appendSingly(await world.create(), 10, 600);
  world.log().setHighWatermark(offset(10));
  await world.run(world.log().checkpoints.flush());
  // The crash discards the indexes, so lookups have to scan the segment.
  await world.crash();
  makeUnreadable(world, file, 900);
  return world;
}

describe('an unreadable disk sector', () => {
  it('can be truncated away and rewritten once the corruption scan finds it', async () => {
    const world = await logWithBadSector();
    const found = await world.run(
      world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)),
    );
    expect(found?.damage).toMatchObject({ at: 3, reason: 'unreadable disk sector' });
    const log = world.log();
    await world.run(log.integrity.markDamage(offset(3)));
    log.setHighWatermark(offset(3));
    expect(await world.run(log.truncation.truncateTo(offset(3), { keepCopy: false }))).toBe(3);
    log.append([batch({ baseOffset: 3, payload: 100 })]);
    await world.settle();
    expect(log.storedEnd).toBe(4);
    expect(world.fatal).toBeUndefined();
  });

  it('in the active segment does not block appends, and can be truncated', async () => {
    const world = await logWithBadSector('08.log');
    const log = world.log();
    log.append([batch({ baseOffset: 10, payload: 100 })]);
    await world.settle();
    expect(log.storedEnd).toBe(11);
    const path = `/data/logs/${logName(keyOf(0))}/00000000000000000008.log`;
    const throttle = new TokenBucket(world.clock, 1e9);
    const found = await world.run(world.directory.scrub(keyOf(0), throttle, { path }));
    expect(found?.damage).toMatchObject({ at: 9, reason: 'unreadable disk sector' });
    await world.run(log.integrity.markDamage(offset(9)));
    log.setHighWatermark(offset(9));
    expect(await world.run(log.truncation.truncateTo(offset(9), { keepCopy: false }))).toBe(9);
    expect(world.fatal).toBeUndefined();
  });

  it('does not make crash recovery truncate the log if it is below the checkpoint end', async () => {
    const world = await logWithBadSector('08.log');
    world.log().append([batch({ baseOffset: 10, payload: 100 })]);
    await world.settle();
    await world.crash();
    expect(world.log().logEndOffset).toBe(11);
    const found = await world.run(
      world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9)),
    );
    expect(found?.damage).toMatchObject({ at: 9 });
  });

  it('makes recovery truncate the log if rebuilding producer state has to read it', async () => {
    const world = await logWithBadSector('08.log');
    world.log().append([batch({ baseOffset: 10 })]);
    const flushed = world.log().checkpoints.flush();
    // The next batch misses this checkpoint's snapshot, but joins the write that it waits for.
    world.stores.faults.add(onOperation('commit'), slowBy(100));
    await world.settle();
    world.log().append([batch({ baseOffset: 11 })]);
    await world.run(flushed);
    await world.crash();
    expect(world.log()).toMatchObject({ logEndOffset: 9 });
    expect(world.log().integrity.damage?.at).toBe(9);
  });

  it('fails a timestamp lookup instead of being skipped', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
    await world.start();
    await world.appendSingly(await world.create(), 2, 600);
    await world.run(world.log().checkpoints.flush());
    await world.crash();
    makeUnreadable(world, '00.log', 900);
    for (const [at, timestamp] of [100, 500, 500].entries()) {
      world.log().append([batch({ baseOffset: 2 + at, payload: 70_000, timestamp })]);
      await world.settle();
    }
    const lookup = world.run(world.log().findTimestamp(500));
    await expect(lookup).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  });

  it('fails a truncation into that sector unless the log is already marked as damaged', async () => {
    const world = await logWithBadSector();
    world.log().setHighWatermark(offset(2));
    // Offset 3 is in the unreadable batch, so its position cannot be determined.
    const truncation = world.run(world.log().truncation.truncateTo(offset(3), { keepCopy: false }));
    await expect(truncation).rejects.toMatchObject({ errno: 'EIO' });
    expect(world.log().logEndOffset).toBe(10);
  });

  it('is reported as damage by compaction and is not fatal', async () => {
    const world = await logWithBadSector();
    const request = {
      throttle: new TokenBucket(world.clock, 1e9),
      maxMapBytes: 1e5,
      mayDropTombstones: true,
    };
    const report = await world.run(world.directory.compact(keyOf(0), request));
    expect(report).toMatchObject({ kind: 'damaged', damage: { reason: 'unreadable disk sector' } });
    expect(world.fatal).toBeUndefined();
  });

  it('makes recovery back up the readable data and mark the log as damaged if above the checkpoint end', async () => {
    const world = new LogWorld();
    await world.start();
    await world.appendSingly(await world.create(), 2, 12_000);
    world.kill();
    makeUnreadable(world, '00.log', 13_000);
    await world.start();
    expect(world.log()).toMatchObject({ logEndOffset: 1 });
    expect(world.log().integrity.damage?.at).toBe(1);
    const [kept] = world.directory.recovered.flatMap(({ keptPaths }) => keptPaths);
    // The copy holds everything except the unreadable block.
    const bytes = world.disk.file(kept ?? '').content();
    expect(bytes.filter((byte) => byte === 0x61).length).toBeGreaterThan(12_000 - 4096 - 1);
  });

  it('below the truncation point blocks neither the truncation nor later appends', async () => {
    const world = await logWithBadSector();
    makeUnreadable(world, '06.log', 900);
    const path = `/data/logs/${logName(keyOf(0))}/00000000000000000006.log`;
    const found = await world.run(
      world.directory.scrub(keyOf(0), new TokenBucket(world.clock, 1e9), { path }),
    );
    expect(found?.damage).toMatchObject({ at: 7 });
    const log = world.log();
    await world.run(log.integrity.markDamage(offset(7)));
    log.setHighWatermark(offset(7));
    expect(await world.run(log.truncation.truncateTo(offset(7), { keepCopy: false }))).toBe(7);
    log.append([batch({ baseOffset: 7, payload: 100 })]);
    await world.settle();
    expect(log.storedEnd).toBe(8);
    expect(world.fatal).toBeUndefined();
  });

  it('does not stop retention, which falls back to the file modification time', async () => {
    const world = await logWithBadSector('00.log');
    const log = world.log();
    log.metadata.configure({ ...world.config, retentionMs: 1_000 });
    await world.settle(100_000);
    expect(await world.run(log.retention.apply())).toBe(10);
  });

  it('within a torn batch does not prevent startup', async () => {
    const world = new LogWorld();
    await world.start();
    await world.appendSingly(await world.create(), 4, 6_000);
    world.kill();
    const file = `/data/logs/${logName(keyOf(0))}/${'0'.repeat(20)}.log`;
    truncateFile(world.disk, file, 23_000);
    makeUnreadable(world, file, 22_900);
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 3 }]);
  });
});
