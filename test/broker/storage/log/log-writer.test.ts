import { describe, expect, it } from 'vitest';
import type { LogFailure } from '../../../../broker/storage/log/log-truncation.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import {
  allOf,
  failWith,
  nth,
  onOperation,
  onPath,
  shortTo,
  slowBy,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

interface Fixture {
  readonly world: LogWorld;
  readonly log: PartitionLog;
  readonly failures: LogFailure[];
}

const segmentFiles = onPath(/\.log$/);

async function logWithFiveRecords(): Promise<Fixture> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0 };
  await world.start();
  const log = await world.create();
  const failures: LogFailure[] = [];
  log.listener = { onStored() {}, onFailure: (failure) => failures.push(failure) };
  log.append([batch({ baseOffset: 0, count: 5, payload: 500 })]);
  await world.settle();
  expect(log.storedEnd).toBe(5);
  return { world, log, failures };
}

async function readContent(world: LogWorld): Promise<Buffer> {
  const log = world.log();
  const buffers: Buffer[] = [];
  for (let from = log.logStartOffset; from < log.logEndOffset;) {
    const request = { from, maxBytes: 100_000, upTo: log.logEndOffset };
    const read = await world.run(Promise.resolve(log.read(request)));
    buffers.push(...read.buffers);
    from = read.endOffset;
  }
  return Buffer.concat(buffers);
}

async function failAppend(world: LogWorld): Promise<void> {
  const log = world.log();
  const fault = world.disk.faults.add(onOperation('write'), failWith('EIO'));
  log.append([batch({ baseOffset: log.logEndOffset })]);
  await world.settle(1_000);
  expect(world.fatal).toMatchObject({ errno: 'EIO' });
  fault.remove();
}

describe('LogWriter on disk errors', () => {
  it('completes a short write', async () => {
    const { world, log } = await logWithFiveRecords();
    const fault = world.disk.faults.add(allOf(onOperation('write'), segmentFiles), {
      kind: 'short',
      bytes: 100,
    });
    const second = batch({ baseOffset: 5, count: 2, payload: 900, fill: 7 });
    log.append([second]);
    await world.settle();
    expect(log.storedEnd).toBe(7);
    expect(fault.hitCount).toBeGreaterThan(5);
    fault.remove();
    await world.crash();
    expect((await readContent(world)).subarray(-second.length).equals(second)).toBe(true);
  });

  it('rolls back a partial write on a full disk, so that appends can resume later', async () => {
    const { world, log, failures } = await logWithFiveRecords();
    const before = await readContent(world);
    world.disk.capacityBytes = world.disk.usedBytes + 300;
    const lost = [batch({ baseOffset: 5, payload: 900 }), batch({ baseOffset: 6, payload: 900 })];
    const result = log.append(lost);
    expect(result.kind).toBe('accepted');
    await world.settle();
    expect(failures).toMatchObject([{ code: 'DISK_FULL', logEndOffset: 5 }]);
    expect(log.logEndOffset).toBe(5);
    expect(log.storedEnd).toBe(5);
    expect(await readContent(world)).toEqual(before);
    expect(log.append([batch({ baseOffset: 5, payload: 900 })])).toMatchObject({
      kind: 'rejected',
      code: 'DISK_FULL',
    });

    world.disk.capacityBytes = 2 ** 40;
    await world.settle(1_100);
    log.append([]);
    await world.settle();
    expect(log.append([batch({ baseOffset: 5, payload: 10 })]).kind).toBe('accepted');
    await world.settle();
    expect(log.storedEnd).toBe(6);
    expect(world.fatal).toBeUndefined();
  });

  it('treats a failed fdatasync as fatal and never retries it', async () => {
    const { world, log } = await logWithFiveRecords();
    const syncs = world.disk.countOf('sync');
    world.disk.faults.add(allOf(onOperation('sync'), nth(1)), { kind: 'fail', errno: 'EIO' });
    log.append([batch({ baseOffset: 5 })]);
    await world.settle(20_000);
    expect(world.fatal).toMatchObject({ errno: 'EIO' });
    expect(log.storedEnd).toBe(5);
    expect(world.disk.countOf('sync')).toBe(syncs + 1);
    expect(log.append([batch({ baseOffset: 6 })])).toMatchObject({ code: 'STORAGE_ERROR' });
  });

  it('prevents a clean shutdown after a write error, so that the log is recovered', async () => {
    const { world, log } = await logWithFiveRecords();
    const broken = world.disk.faults.add(allOf(onOperation('write'), segmentFiles), {
      kind: 'fail',
      errno: 'EIO',
    });
    log.append([batch({ baseOffset: 5 })]);
    await world.settle();
    expect(world.fatal).toMatchObject({ errno: 'EIO' });
    await world.stop();
    broken.remove();
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ logEndOffset: 5 }]);
  });

  it('does not resurrect a failed write after a power loss, even if part of it was flushed', async () => {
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

  for (const [name, operation] of [
    ['deleteRecords', (world: LogWorld) => world.log().retention.deleteRecords(offset(2))],
    [
      'truncateTo',
      (world: LogWorld) => world.log().truncation.truncateTo(offset(3), { keepCopy: false }),
    ],
    ['a checkpoint', (world: LogWorld) => world.log().checkpoints.flush()],
  ] as const) {
    it(`treats a failed fdatasync during ${name} as fatal and never retries it`, async () => {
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
      await expect(world.run(operation(world) as Promise<unknown>)).rejects.toMatchObject({
        errno: 'EIO',
      });
      await world.settle(20_000);
      expect(world.fatal).toMatchObject({ errno: 'EIO' });
      expect(world.disk.countOf('sync')).toBe(before + 1);
    });
  }

  it('does not let the unwritable batches of a damaged log block tail cache eviction', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, tailCacheBytes: 10_000 };
    await world.start();
    const damaged = await world.create(0);
    await world.create(1);
    damaged.append([batch({ baseOffset: 0, payload: 100 })]);
    await world.settle();
    const [name] = await world.files(0);
    await world.stop();
    const fs = world.disk.mount(world.time.clockFor('test'));
    const path = `/data/logs/${damaged.key.topicId}-0/${name}`;
    const file = await world.run(fs.open(path, 'write'));
    await world.run(file.truncate(10));
    await world.run(file.close());
    await world.start();
    const failures: string[] = [];
    world.log(0).listener = { onStored() {}, onFailure: ({ code }) => failures.push(code) };
    expect(world.log(0).append([batch({ baseOffset: 1, payload: 100 })]).kind).toBe('accepted');
    await world.settle(1_000);
    expect(failures).toEqual(['CORRUPT_LOG']);

    const log = world.log(1);
    for (let at = 0; at < 100; at++) log.append([batch({ baseOffset: at, payload: 1_000 })]);
    await world.settle(1_000);
    expect(log.storedEnd).toBe(100);
    const reads = world.disk.countOf('read');
    await world.run(Promise.resolve(log.read({ from: offset(0), maxBytes: 1, upTo: offset(1) })));
    expect(world.disk.countOf('read')).toBeGreaterThan(reads);
  });
});

describe('writes of log metadata', () => {
  it('cause a fatal storage error when they fail', async () => {
    const { world, log } = await logWithFiveRecords();
    world.stores.faults.add(onOperation('commit'), { kind: 'fail', errno: 'EIO' });
    await expect(world.run(log.retention.deleteRecords(offset(0)))).resolves.toBe(0);
    log.setHighWatermark(offset(5));
    await expect(world.run(log.retention.deleteRecords(offset(2)))).rejects.toBeInstanceOf(
      HighwaterError,
    );
    expect(world.fatal).toBeDefined();
  });
});

describe('LogWriter after a fatal write error', () => {
  it('does not report earlier unflushed batches as stored', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    world.disk.faults.add(onOperation('sync'), slowBy(100));
    // The second is written while the first is being flushed.
    await world.appendSingly(log, 2, 100);
    await failAppend(world);
    const { storedEnd } = log;
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log().logEndOffset).toBe(storedEnd);
  });

  it('still records that batches stored at flush=os are only in the page cache', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, flush: 'os' };
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 2, 100);
    log.metadata.configure({ ...world.config, flush: 'ack' });
    await failAppend(world);
    await world.run(log.metadata.setVerifiedEpoch(leaderEpoch(0), log.storedEnd));
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log().logEndOffset).toBe(0);
    expect(world.directory.damagedLogs(true)).toEqual([keyOf(0)]);
  });
});
