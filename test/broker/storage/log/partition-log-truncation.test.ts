import { describe, expect, it } from 'vitest';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { logName } from '../../../../broker/storage/log-key.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { truncateFile } from '../../../support/runtime/disk-damage.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  slowBy,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld, runEvents } from '../log-world.ts';

const segmentFiles = onPath(/\.log$/);

const payload = 600;
const batchBytes = batch({ baseOffset: 0, payload }).length;
const path = `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`;

const producer = { producerId: 7, producerEpoch: 0 };

async function createLog(): Promise<{ world: LogWorld; log: PartitionLog }> {
  const world = new LogWorld();
  await world.start();
  return { world, log: await world.create() };
}

/** Five batches were stored, but the file now ends within the fourth. */
async function shortLog() {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 5, payload);
  await world.stop();
  truncateFile(world.disk, path, 3 * batchBytes + 100);
  await world.start();
  return { world, log: world.log() };
}

/** Two batches per segment. The segment at `base` is deleted while the log is loaded. */
async function logWithMissingSegment(base: number, limits: LogWorld['limits']) {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 2 * batchBytes };
  world.limits = limits;
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 5, payload);
  const gone = path.replace('0.log', `${base}.log`);
  await world.run(world.disk.mount(world.clock).remove(gone));
  await world.run(log.integrity.markDamage(offset(base)));
  return { world, log, gone };
}

async function createWorld(segmentBytes: number): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000_000 };
  world.config = { ...defaultLogConfig, segmentBytes };
  await world.start();
  await world.create();
  return world;
}

function sequenceVerdict(log: PartitionLog, baseSequence: number): string | undefined {
  return log.producers.check({
    ...producer,
    baseSequence,
    lastOffsetDelta: 0,
    baseOffset: 0,
    maxTimestamp: 1,
  })?.kind;
}

describe('PartitionLog.truncateTo', () => {
  it('truncates to a batch boundary, trims the epochs and accepts new appends', async () => {
    const { world, log } = await createLog();
    for (let at = 0; at < 10; at += 2) log.append([batch({ baseOffset: at, count: 2, epoch: at })]);
    await world.settle();
    expect(await world.run(log.truncation.truncateTo(offset(5), { keepCopy: false }))).toBe(4);
    expect(log.logEndOffset).toBe(4);
    expect(log.storedEnd).toBe(4);
    expect(log.epochs.at(-1)?.epoch).toBe(2);
    expect(log.epochs.map(({ epoch }) => epoch)).toEqual([0, 2]);
    log.append([batch({ baseOffset: 4, epoch: 9 })]);
    await world.stop();
    await world.start();
    expect(world.log().logEndOffset).toBe(5);
    expect(world.log().epochs.at(-1)?.epoch).toBe(9);
  });

  it('is finished by recovery even if other metadata was saved in the meantime', async () => {
    const world = await createWorld(300);
    await world.appendSingly(world.log(), 6, 200);
    const isRemoval = onOperation('remove');
    const hanging = world.disk.faults.add(isRemoval, hang);
    const truncation = world.log().truncation.truncateTo(offset(1), { keepCopy: false });
    truncation.catch(() => undefined);
    await world.settle();
    expect(hanging.hitCount).toBe(1);
    await world.run(world.log().metadata.setVerifiedEpoch(leaderEpoch(3), world.log().storedEnd));
    world.kill();
    hanging.remove();
    await world.start();
    expect(world.log().logEndOffset).toBe(1);
    expect(world.log().metadata.verifiedEpoch).toBe(3);
  });

  it('keeps a segment below the log start offset until a snapshot covers its producers', async () => {
    const world = await createWorld(300);
    const log = world.log();
    const own = { payload: 100, ...producer };
    log.append([
      batch({ baseOffset: 0, ...own, baseSequence: 0 }),
      batch({ baseOffset: 1, payload: 20 }),
    ]);
    await world.settle();
    log.setHighWatermark(offset(1));
    expect(await world.run(log.retention.deleteRecords(offset(1)))).toBe(1);
    expect(await world.run(log.truncation.truncateTo(offset(1), { keepCopy: false }))).toBe(1);
    log.append([batch({ baseOffset: 1, payload: 250 })]);
    await world.settle();
    expect(await world.files()).toHaveLength(2);
    await world.crash();
    expect(sequenceVerdict(world.log(), 0)).toBe('duplicate');
  });

  it('does not delete the file of a segment that is still loaded', async () => {
    const world = await createWorld(300);
    const log = world.log();
    log.append([batch({ baseOffset: 0, payload: 100 }), batch({ baseOffset: 1, payload: 20 })]);
    await world.settle();
    log.setHighWatermark(offset(1));
    await world.run(log.retention.deleteRecords(offset(1)));
    await world.run(log.truncation.truncateTo(offset(1), { keepCopy: false }));
    for (let at = 1; at < 3; at++) {
      log.append([batch({ baseOffset: at, payload: 250 })]);
      await world.settle();
      if (at === 1) await world.run(log.checkpoints.flush());
    }
    await world.crash();
    const recovered = world.log();
    recovered.append([batch({ baseOffset: 3, payload: 250 })]);
    await world.settle();
    // A snapshot now covers the first segment, which lies entirely below the log start offset.
    recovered.setHighWatermark(offset(3));
    await world.run(recovered.truncation.truncateTo(offset(3), { keepCopy: false }));
    await world.run(recovered.checkpoints.flush());
    expect(world.fatal).toBeUndefined();
    expect(recovered.storedEnd).toBe(3);
  });
});

describe('PartitionLog.truncateTo on disk errors', () => {
  it('is not undone by the repair of a write that hit a full disk just before', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0 };
    await world.start();
    const log = await world.create();
    log.append([0, 1, 2, 3].map((baseOffset) => batch({ baseOffset, payload: 100 })));
    await world.settle();
    expect(log.storedEnd).toBe(4);
    const full = world.disk.faults.add(
      allOf(onOperation('write'), segmentFiles),
      failWith('ENOSPC'),
    );
    log.append([batch({ baseOffset: 4, payload: 100 })]);
    await world.run(log.truncation.truncateTo(offset(2), { keepCopy: false }));
    full.remove();
    await world.settle(5_000);
    expect(world.fatal).toBeUndefined();
    expect(log.logEndOffset).toBe(2);
    expect(log.storedEnd).toBe(2);
  });

  it('keeps rejecting appends after a failed truncation until an earlier partial write is rolled back', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 2, 100);
    await world.run(log.checkpoints.flush());
    const { faults } = world.disk;
    faults.add(allOf(onOperation('write'), nth(1)), failWith('ENOSPC'));
    faults.add(allOf(onOperation('make-directory'), nth(1)), failWith('ENOSPC'));
    log.append([batch({ baseOffset: 2 })]);
    const truncation = world.run(
      log.truncation
        .truncateTo(offset(1), { keepCopy: true })
        .catch(() => log.append([batch({ baseOffset: 2 })])),
    );
    const result = await truncation;
    await world.settle();
    expect(result).toEqual({ kind: 'rejected', code: 'OVERLOADED' });
    expect(log.append([batch({ baseOffset: 2 })]).kind).toBe('accepted');
    await world.settle();
    expect(log.storedEnd).toBe(3);
  });

  it.each(['truncate', 'sync'] as const)(
    'treats ENOSPC in %s as fatal once the truncation is committed',
    async (operation) => {
      const world = new LogWorld();
      await world.start();
      const log = await world.create();
      await world.appendSingly(log, 3, 100);
      await world.run(log.checkpoints.flush());
      world.disk.faults.add(allOf(onOperation(operation), nth(1)), failWith('ENOSPC'));
      const truncation = log.truncation.truncateTo(offset(1), { keepCopy: false });
      await expect(world.run(truncation)).rejects.toMatchObject({ errno: 'ENOSPC' });
      const result = log.append([batch({ baseOffset: 3 })]);
      expect(result).toEqual({ kind: 'rejected', code: 'STORAGE_ERROR' });
      await world.crash();
      expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 1 }]);
    },
  );

  it('completes even if rebuilding producer state fails', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 300 };
    await world.start();
    await world.appendSingly(await world.create(), 3, 200);
    await world.stop();
    await world.start();
    const log = world.log();
    const oldest = allOf(onOperation('open'), onPath(/0\.log$/), nth(1));
    const fault = world.disk.faults.add(oldest, failWith('ENOSPC'));
    await world.run(
      log.truncation.truncateTo(offset(2), { keepCopy: false }).catch(() => undefined),
    );
    expect(fault.hitCount).toBe(1);
    log.capacity.checkAppend(0); // Triggers another producer replay.
    await world.settle();
    expect(log.append([batch({ baseOffset: log.logEndOffset })]).kind).toBe('accepted');
    await world.settle();
    const { storedEnd } = log;
    await world.crash();
    expect(world.directory.recovered).toMatchObject([
      { verdict: 'whole', logEndOffset: storedEnd },
    ]);
    expect(storedEnd).toBe(3);
  });
});

describe('PartitionLog.truncateTo with keepCopy', () => {
  it('durably backs up the truncated records', async () => {
    const world = new LogWorld();
    await world.start();
    await world.appendSingly(await world.create(), 2, 100);
    await world.run(world.log().truncation.truncateTo(offset(1), { keepCopy: true }));
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(await world.run(world.disk.mount(world.clock).list('/data/kept'))).toHaveLength(1);
  });

  it('makes the backup durable when another log has created the folder but not yet synced it', async () => {
    const world = new LogWorld();
    await world.start();
    for (const partition of [0, 1]) await world.appendSingly(await world.create(partition), 2, 100);
    world.disk.faults.add(
      allOf(onOperation('sync-directory'), onPath(/^\/data$/), nth(1)),
      slowBy(500),
    );
    void world.log(0).truncation.truncateTo(offset(1), { keepCopy: true });
    await world.settle();
    await world.run(world.log(1).truncation.truncateTo(offset(1), { keepCopy: true }));
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(await world.run(world.disk.mount(world.clock).list('/data/kept'))).toHaveLength(1);
  });
});

describe('truncating a log with shortened or missing segments', () => {
  it('succeeds within the remaining data and accepts new appends', async () => {
    const { world, log } = await shortLog();
    expect(await world.run(log.truncation.truncateTo(offset(2), { keepCopy: false }))).toBe(2);
    log.append([batch({ baseOffset: 2, payload })]);
    await world.settle();
    await world.crash();
    expect([world.log().logEndOffset, world.log().integrity.damage]).toEqual([3, undefined]);
    expect(world.disk.file(path).size).toBe(3 * batchBytes);
  });

  it('fails with CORRUPT_LOG when the offset is past the end of a shortened segment', async () => {
    const { world, log } = await shortLog();
    const truncation = world.run(log.truncation.truncateTo(offset(4), { keepCopy: false }));
    await expect(truncation).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    expect(log.logEndOffset).toBe(5);
  });

  it('ends at the last valid batch if the log is marked as damaged', async () => {
    const { world, log } = await shortLog();
    await world.run(log.integrity.markDamage(offset(4)));
    expect(await world.run(log.truncation.truncateTo(offset(4), { keepCopy: false }))).toBe(3);
  });

  it('can reset the log', async () => {
    const { world, log } = await shortLog();
    await world.run(log.truncation.resetTo(offset(9)));
    log.append([batch({ baseOffset: 9 })]);
    await world.settle();
    expect([log.logStartOffset, log.storedEnd]).toEqual([9, 10]);
  });

  it('either completes or leaves the damage detectable after a power loss at any step', async () => {
    const progress = { isOver: false };
    for (let steps = 0; !progress.isOver; steps++) {
      const { world, log } = await shortLog();
      void log.truncation
        .truncateTo(offset(2), { keepCopy: false })
        .then(() => (progress.isOver = true));
      const last = world.time.executedCount + steps;
      await world.time.runUntil(() => world.time.executedCount >= last, 1_000);
      world.powerLoss(new SeededRandom(steps));
      await world.start();
      const {
        logEndOffset,
        integrity: { damage },
      } = world.log();
      // If nothing was committed, the log is not loaded yet, and the next load detects the damage.
      const allowed = progress.isOver ? ['2 whole'] : ['2 whole', '3 damaged', '5 whole'];
      expect(allowed).toContain(`${logEndOffset} ${damage === undefined ? 'whole' : 'damaged'}`);
    }
  });

  it.each([
    ['the first segment', 0, {}],
    ['a middle segment', 2, {}],
    ['a closed middle segment', 2, { maxIdleHandles: 0 }],
  ])('writes to a new file, not a stale handle, when replacing %s', async (_, base, limits) => {
    const { world, log, gone } = await logWithMissingSegment(base, limits);
    await world.run<unknown>(
      base === 0
        ? log.truncation.resetTo(offset(0))
        : log.truncation.truncateTo(offset(base), { keepCopy: false }),
    );
    log.append([batch({ baseOffset: base, payload })]);
    await world.settle();
    expect(log.storedEnd).toBe(base + 1);
    expect(world.disk.file(gone).size).toBe(batchBytes);
  });
});

describe('PartitionLog.resetTo', () => {
  it('forgets all producers', async () => {
    const world = await createWorld(10_000);
    const log = world.log();
    log.append([batch({ baseOffset: 0, ...producer, baseSequence: 0 })]);
    await world.run(log.checkpoints.flush());
    await world.run(log.truncation.resetTo(offset(100)));
    // The old batch may never have been in the new log's history, so a retry is not a duplicate.
    expect(sequenceVerdict(log, 0)).toBe('fresh');
    await world.crash();
    expect(sequenceVerdict(world.log(), 0)).toBe('fresh');
  });

  it('is atomic across a power loss at any step', async () => {
    for (let events = 0, isNew = false; !isNew; events++) {
      const world = await createWorld(10_000);
      world.log().append([batch({ baseOffset: 0, ...producer, baseSequence: 0 })]);
      await world.settle();
      await world.stop();
      await world.start();
      world.disk.latency = () => 1;
      world.stores.flushMs = 1;
      const reset = world.log().truncation.resetTo(offset(100));
      reset.catch(() => undefined);
      await runEvents(world, events);
      world.powerLoss(new SeededRandom(1), 'drop');
      await world.start();
      isNew = world.log().logEndOffset === 100;
      expect(world.log().logEndOffset).toBe(isNew ? 100 : 1);
      expect(sequenceVerdict(world.log(), 0)).toBe(isNew ? 'fresh' : 'duplicate');
      expect(events).toBeLessThan(100);
    }
  });
});
