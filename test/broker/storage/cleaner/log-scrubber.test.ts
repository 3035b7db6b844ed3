import { describe, expect, it } from 'vitest';
import type { ScrubReport } from '../../../../broker/storage/cleaner/log-scrubber.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../../support/runtime/disk-damage.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const folder = `/data/logs/${keyOf(0).topicId}-0`;

/** Ten batches of 600 bytes, two per segment. Committed and flushed by default. */
async function tenBatches({ isFlushed } = { isFlushed: true }): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1500, retentionMs: -1 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 10, 600);
  if (!isFlushed) return world;
  log.setHighWatermark(log.logEndOffset);
  await world.run(log.checkpoints.flush());
  return world;
}

function scrub(world: LogWorld, bytesPerSecond: number): Promise<ScrubReport | undefined> {
  return world.directory.scrub(keyOf(0), new TokenBucket(world.clock, bytesPerSecond));
}

function corruptSecondSegment(world: LogWorld): void {
  flipBit(world.disk, `${folder}/00000000000000000002.log`, 8 * 900);
}

/** A log of six segments, with the one at `index` deleted from disk. */
async function logWithoutSegment(index: number | undefined): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1000 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 6, 600);
  await world.run(log.checkpoints.flush());
  const files = await world.files();
  expect(files.length).toBeGreaterThan(4);
  if (index !== undefined) {
    const logFolder = `/data/logs/${keyOf(0).topicId}-0`;
    await world.run(world.disk.mount(world.clock).remove(`${logFolder}/${files[index]}`));
  }
  return world;
}

async function scrubWithoutSegment(index: number | undefined) {
  const world = await logWithoutSegment(index);
  const throttle = new TokenBucket(world.clock, 1e9);
  return (await world.run(world.directory.scrub(keyOf(0), throttle)))?.damage;
}

describe('background corruption scan', () => {
  it('reads intact segments and reports no damage', async () => {
    const world = await tenBatches();
    const report = await world.run(scrub(world, 1e9));
    expect(report?.damage).toBeUndefined();
    expect(report?.bytes).toBeGreaterThan(5000);
  });

  it('reports the offset of a flipped bit', async () => {
    const world = await tenBatches();
    corruptSecondSegment(world);
    const report = await world.run(scrub(world, 1e9));
    expect(report?.damage).toMatchObject({ at: 3, reason: 'checksum mismatch' });
  });

  it('keeps its damage marker when recovery later finds corruption at a higher offset', async () => {
    const world = await tenBatches();
    const log = world.log();
    corruptSecondSegment(world);
    await world.run(log.integrity.markDamage(offset(3)));
    log.append([10, 11].map((baseOffset) => batch({ baseOffset, payload: 600 })));
    await world.settle();
    world.kill();
    flipBit(world.disk, `${folder}/00000000000000000010.log`, 8 * 300);
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 12 }]);
    expect(world.log().integrity.damage).toMatchObject({ at: 3 });
  });

  it('checks the flushed part of the active segment, also as it grows', async () => {
    const world = await tenBatches();
    const log = world.log();
    flipBit(world.disk, `${folder}/00000000000000000008.log`, 8 * 900);
    const first = await world.run(scrub(world, 1e9));
    expect(first?.damage).toMatchObject({ at: 9, reason: 'checksum mismatch' });
    log.append([batch({ baseOffset: 10, payload: 10 })]);
    await world.settle(3_600_000);
    expect((await world.run(scrub(world, 1e9)))?.damage).toEqual(first?.damage);
  });

  it('checks sealed segments even before they are checkpointed', async () => {
    const world = await tenBatches({ isFlushed: false });
    expect((await world.run(scrub(world, 1e9)))?.bytes).toBeGreaterThan(5000);
    corruptSecondSegment(world);
    expect((await world.run(scrub(world, 1e9)))?.damage).toMatchObject({ at: 3 });
  });

  it('reports no damage when a segment is truncated during the scan', async () => {
    const world = await tenBatches({ isFlushed: false });
    let reads = 0;
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'read' && path.endsWith('02.log') && reads++ === 0,
      { kind: 'hang' },
    );
    const scrubbing = scrub(world, 1e9);
    await world.settle(100);
    expect(hanging.hitCount).toBe(1);
    await world.run(world.log().truncation.truncateTo(offset(3), { keepCopy: false }));
    world.log().append([batch({ baseOffset: 3, payload: 2000 })]);
    await world.settle();
    hanging.remove();
    expect((await world.run(scrubbing))?.damage).toBeUndefined();
    expect((await world.run(scrub(world, 1e9)))?.damage).toBeUndefined();
  });

  it('rechecks suspected corruption at full speed without blocking appends', async () => {
    const world = await tenBatches();
    corruptSecondSegment(world);
    const log = world.log();
    // The first scan takes seconds per segment. The confirming scan then hangs in its first read.
    const scrubbing = scrub(world, 300);
    let scans = 0;
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'read' && path.endsWith('02.log') && scans++ === 1,
      { kind: 'hang' },
    );
    await world.settle(20_000);
    expect(hanging.hitCount).toBe(1);
    log.append([batch({ baseOffset: 10, payload: 600 })]);
    await world.settle(5);
    expect(log.storedEnd).toBe(11);

    let isTruncated = false;
    const truncation = log.truncation.truncateTo(offset(10), { keepCopy: false }).then(() => {
      isTruncated = true;
    });
    await world.settle(5);
    expect(isTruncated).toBe(false);
    hanging.remove();
    await world.settle(100);
    expect(isTruncated).toBe(true);
    await world.run(truncation);
    expect((await world.run(scrubbing))?.damage).toMatchObject({ at: 3 });
  });

  it('reports no damage when a segment is deleted during the scan', async () => {
    const world = await tenBatches();
    corruptSecondSegment(world);
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'read' && path.endsWith('02.log'),
      { kind: 'hang' },
    );
    const scrubbing = scrub(world, 1e9);
    await world.settle(100);
    expect(hanging.hitCount).toBe(1);
    await world.run(world.log().retention.deleteRecords(offset(6)));
    hanging.remove();
    expect((await world.run(scrubbing))?.damage).toBeUndefined();
  });
});

describe('missing segment files', () => {
  it('are not reported when all segments are present', async () => {
    expect(await scrubWithoutSegment(undefined)).toBeUndefined();
  });

  it.each([
    ['the oldest segment', 0, 0],
    ['a segment in the middle', 2, 2],
  ])('are reported by the corruption scan when %s is missing', async (_what, at, lostFrom) => {
    expect(await scrubWithoutSegment(at)).toMatchObject({ at: lostFrom });
  });

  it.each([0, 2])(
    'fail a read of segment %i with CORRUPT_LOG instead of skipping it',
    async (at) => {
      const world = await logWithoutSegment(at);
      await world.settle(10_000);
      const read = async (from: number) =>
        world.log().read({ from: offset(from), maxBytes: 10_000, upTo: offset(6) });
      expect((await world.run(read(1))).endOffset).toBe(2);
      await expect(world.run(read(at))).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
      expect((await world.run(read(at + 1))).endOffset).toBe(at + 2);
    },
  );
});
