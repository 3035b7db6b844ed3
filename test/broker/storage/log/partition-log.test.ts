import { describe, expect, it } from 'vitest';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { maxConcurrentByteCounts } from '../../../../broker/storage/log-context.ts';
import { LogChanges, logTables } from '../../../../broker/storage/log-store.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { onOperation, slowBy } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const producer = { producerId: 7, producerEpoch: 0 };
const sent = (at: number) => ({ ...producer, baseSequence: at, baseOffset: at });

async function createLog(): Promise<{ world: LogWorld; log: PartitionLog }> {
  const world = new LogWorld();
  await world.start();
  return { world, log: await world.create() };
}

async function readAll(world: LogWorld, log: PartitionLog): Promise<Buffer> {
  const buffers: Buffer[] = [];
  let from = log.logStartOffset;
  while (from < log.logEndOffset) {
    const read = await world.run(
      Promise.resolve(log.read({ from, maxBytes: 1_000_000, upTo: log.logEndOffset })),
    );
    buffers.push(...read.buffers);
    expect(read.endOffset).toBeGreaterThan(from);
    from = read.endOffset;
  }
  return Buffer.concat(buffers);
}

describe('PartitionLog.append', () => {
  it('accepts a batch synchronously and stores it in the background', async () => {
    const { world, log } = await createLog();
    const first = batch({ baseOffset: 0, count: 3 });
    expect(log.append([first])).toEqual({ kind: 'accepted', logEndOffset: 3 });
    expect(log.storedEnd).toBe(0);
    await world.settle();
    expect(log.storedEnd).toBe(3);
  });

  it('serves a read at the tail from the appended buffer without copying', async () => {
    const { log } = await createLog();
    const first = batch({ baseOffset: 0 });
    log.append([first]);
    const read = log.read({ from: offset(0), maxBytes: 1000, upTo: offset(1) });
    expect(read).toMatchObject({ endOffset: 1 });
    if (read instanceof Promise) throw new Error('a tail read is synchronous');
    expect(read.buffers[0]).toBe(first);
  });

  it('drops an empty leader epoch when records of an older epoch follow, also after a restart', async () => {
    const { world, log } = await createLog();
    log.append([batch({ baseOffset: 0, epoch: 4 })]);
    await world.settle();
    await world.run(log.metadata.beginEpoch(leaderEpoch(5), log.logEndOffset));
    log.append([batch({ baseOffset: 1, epoch: 4 }), batch({ baseOffset: 2, epoch: 6 })]);
    await world.settle();
    const epochs = [
      { epoch: 4, startOffset: 0 },
      { epoch: 6, startOffset: 2 },
    ];
    expect(log.epochs).toEqual(epochs);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log().epochs).toEqual(epochs);
  });

  it('keeps all accepted batches across a clean shutdown', async () => {
    const { world, log } = await createLog();
    const batches = Array.from({ length: 50 }, (_, at) => batch({ baseOffset: at * 2, count: 2 }));
    log.append(batches);
    await world.stop();
    await world.start();
    expect(world.directory.recovered).toEqual([]);
    const reopened = world.log();
    expect(reopened.logEndOffset).toBe(100);
    expect(await readAll(world, reopened)).toEqual(Buffer.concat(batches));
  });

  it('keeps all stored batches across a power loss', async () => {
    const { world, log } = await createLog();
    const batches = Array.from({ length: 50 }, (_, at) => batch({ baseOffset: at }));
    log.append(batches);
    await world.settle();
    expect(log.storedEnd).toBe(50);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 50 }]);
    expect(await readAll(world, world.log())).toEqual(Buffer.concat(batches));
  });
});

describe('PartitionLog.bytesBetween', () => {
  it('counts the bytes of an offset range across segments and restarts', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 30_000 };
    await world.start();
    const log = await world.create();
    const batches = Array.from({ length: 200 }, (_, at) =>
      batch({ baseOffset: at * 2, count: 2, payload: 500 + at }),
    );
    for (const item of batches) log.append([item]);
    await world.settle();
    const bytesOf = (from: number, to: number): number =>
      batches.slice(from, to).reduce((sum, item) => sum + item.length, 0);
    for (const [from, to, wanted] of [
      [0, 400, bytesOf(0, 200)],
      [0, 0, 0],
      [7, 8, bytesOf(3, 4)],
      [7, 9, bytesOf(3, 5)],
      [120, 390, bytesOf(60, 195)],
      [398, 500, bytesOf(199, 200)],
    ] as const)
      expect(await world.run(log.bytesBetween(offset(from), offset(to)))).toBe(wanted);
    await world.stop();
    await world.start();
    const reopened = world.log().bytesBetween(offset(100), offset(300));
    expect(await world.run(reopened)).toBe(bytesOf(50, 150));
  });

  it('limits how many logs are scanned concurrently', async () => {
    const world = new LogWorld();
    await world.start();
    const partitions = Array.from(
      { length: 5 * maxConcurrentByteCounts },
      (_, partition) => partition,
    );
    for (const partition of partitions)
      await world.appendSingly(await world.create(partition), 2, 100);
    const logs = partitions.map((partition) => world.log(partition));
    const reads = world.disk.faults.add(onOperation('read'), slowBy(100));
    const counts = Promise.all(logs.map((log) => log.bytesBetween(offset(0), offset(2))));
    await world.settle(50);
    expect(reads.hitCount).toBe(maxConcurrentByteCounts);
    expect(await world.run(counts)).toEqual(logs.map(({ files }) => files.bytes));
  });
});

describe('PartitionLog.checkSequence', () => {
  it('detects a duplicate batch after a crash', async () => {
    const { world, log } = await createLog();
    const sent = { producerId: 7, producerEpoch: 0 };
    log.append([
      batch({ baseOffset: 0, count: 2, ...sent, baseSequence: 0 }),
      batch({ baseOffset: 2, count: 2, ...sent, baseSequence: 2 }),
    ]);
    await world.settle();
    await world.crash();
    const retry = { ...sent, baseSequence: 2, lastOffsetDelta: 1, baseOffset: 0, maxTimestamp: 1 };
    expect(world.log().producers.check(retry)).toMatchObject({
      kind: 'duplicate',
      baseOffset: 2,
    });
  });

  it('does not expire a producer with old timestamps when another writes a current one', async () => {
    const { world, log } = await createLog();
    const today = world.clock.wall();
    const sent = { producerId: 7, producerEpoch: 0, baseSequence: 0 };
    const retry = { ...sent, lastOffsetDelta: 0, baseOffset: 0, maxTimestamp: 1 };
    log.append([batch({ baseOffset: 0, ...sent, timestamp: 1 })]);
    log.append([batch({ baseOffset: 1, timestamp: today })]);
    expect(log.producers.check(retry)).toMatchObject({ kind: 'duplicate' });
    await world.settle();
    await world.crash();
    expect(world.log().producers.check(retry)).toMatchObject({ kind: 'duplicate' });
  });

  it('remembers a batch appended between a truncation and a queued rebuild of producer state', async () => {
    const world = new LogWorld();
    await world.start();
    (await world.create()).append([0, 1, 2].map((at) => batch(sent(at))));
    await world.stop();
    const options = { durability: 'synced', tables: logTables } as const;
    const meta = await world.stores.mount().open('/data/meta', options);
    await meta.commit(new LogChanges().truncateProducers(keyOf(0), 0).list);
    await world.start();
    world.disk.latency = () => 1;

    const log = world.log();
    const truncation = log.truncation.truncateTo(offset(2), { keepCopy: false });
    expect(log.capacity.checkAppend(0)).toBe('OVERLOADED');
    await world.run(truncation.then(() => log.append([batch(sent(2))])));
    await world.settle(100);
    expect(log.storedEnd).toBe(3);
    const retry = { ...sent(2), lastOffsetDelta: 0, maxTimestamp: 1 };
    expect(log.producers.check(retry)).toMatchObject({ kind: 'duplicate' });
  });

  it('does not rebuild producer state after a truncation from a snapshot whose following batches were deleted', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 300 };
    await world.start();
    const log = await world.create();
    const write = async (batches: Buffer[]) => {
      log.append(batches);
      await world.run(log.checkpoints.flush());
      log.setHighWatermark(log.logEndOffset);
    };
    await write([batch({ ...sent(0), payload: 200 })]);
    const others = [2, 3].map((baseOffset) => batch({ baseOffset, payload: 200 }));
    await write([batch({ ...sent(1), payload: 200 }), ...others]);
    await world.run(log.retention.deleteRecords(offset(2)));
    const retry = { ...sent(1), lastOffsetDelta: 0, maxTimestamp: 1 };
    expect(log.producers.check(retry)).toMatchObject({ kind: 'duplicate' });
    await world.run(log.truncation.truncateTo(offset(3), { keepCopy: true }));
    expect(log.producers.check(retry)).toEqual({ kind: 'rejected', code: 'UNKNOWN_PRODUCER' });
  });
});
