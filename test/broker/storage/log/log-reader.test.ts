import { describe, expect, it } from 'vitest';
import type { LogRead } from '../../../../broker/storage/log/log-reader.ts';
import type { LogFailure } from '../../../../broker/storage/log/log-truncation.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { layout } from '../../../../proto/records/batch-layout.ts';
import { writeInt64 } from '../../../../proto/records/int64.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../../support/runtime/disk-damage.ts';
import { allOf, failWith, onOperation, onPath } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

interface Fixture {
  readonly world: LogWorld;
  readonly log: PartitionLog;
  readonly failures: LogFailure[];
}

const secondSegment = `/data/logs/${keyOf(0).topicId}-0/00000000000000000002.log`;

const firstSegment = `/data/logs/${keyOf(0).topicId}-0/00000000000000000000.log`;

const largePayload = 128 * 1024;
const twoBatchesBytes = 2.5 * largePayload;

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

/** Ten batches, two per segment, with timestamps 100 to 109. */
async function tenBatches(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1500, retentionMs: -1 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < 10; at++) {
    log.append([batch({ baseOffset: at, payload: 600, timestamp: 100 + at })]);
    await world.settle();
  }
  log.setHighWatermark(offset(10));
  await world.run(log.checkpoints.flush());
  return world;
}

/** Three batches of ten records, in epochs 2, 3 and 5. */
async function threeEpochs() {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  // The first batch fills the first block, which a read would otherwise verify as a whole.
  const batches = [2, 3, 5].map((epoch, at) =>
    batch({ baseOffset: 10 * at, count: 10, epoch, payload: 4096 }),
  );
  const bytesEach = batches[0]?.length ?? 0;
  log.append(batches);
  await world.settle();
  await world.run(log.checkpoints.flush());
  const read = async (from: number) =>
    log.read({ from: offset(from), maxBytes: 1, upTo: offset(30) });
  const flipEpoch = (index: number, bit: number): void =>
    flipBit(world.disk, firstSegment, 8 * (index * bytesEach + layout.leaderEpoch + 3) + bit);
  return { world, log, read, flipEpoch };
}

function batchAt(baseOffset: number, fill = baseOffset): Buffer {
  return batch({ baseOffset, payload: largePayload, fill });
}

async function uncachedLog(count: number, maxInlineReadBytes = 1e9): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0, checkpointMs: 100_000, maxInlineReadBytes };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < count; at++) log.append([batchAt(at)]);
  await world.settle(100);
  return world;
}

async function readAndSettle(
  world: LogWorld,
  from: number,
  bytes = twoBatchesBytes,
): Promise<LogRead> {
  const log = world.log();
  const found = log.read({ from: offset(from), maxBytes: bytes, upTo: log.logEndOffset });
  const done = await world.run(Promise.resolve(found));
  await world.settle();
  return done;
}

function concatRead({ buffers }: LogRead): Buffer {
  return Buffer.concat(buffers);
}

/** Deletes three of six segments while `query` is opening the first. */
async function deleteDuring(query: (log: PartitionLog) => unknown): Promise<unknown> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1000 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  await world.appendSingly(await world.create(), 6, 600);
  await world.stop();
  await world.start();
  const log = world.log();
  await world.run(log.findTimestamp(Number.MAX_SAFE_INTEGER));
  const hanging = world.disk.faults.add(
    ({ kind, path }) => kind === 'open' && path.endsWith('00000000.log'),
    { kind: 'hang' },
  );
  const result = Promise.resolve(query(log)).catch((error: unknown) => error);
  await world.settle();
  expect(hanging.hitCount).toBe(1);
  log.setHighWatermark(log.logEndOffset);
  const deleting = log.retention.deleteRecords(offset(3));
  await world.settle();
  hanging.remove();
  await world.run(deleting);
  await world.settle();
  expect(world.fatal).toBeUndefined();
  return result;
}

async function createWorld(segmentBytes: number): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000_000 };
  world.config = { ...defaultLogConfig, segmentBytes };
  await world.start();
  await world.create();
  return world;
}

describe('LogReader on corruption', () => {
  it('fails with CORRUPT_LOG for a batch with a flipped bit, but serves later batches', async () => {
    const { world, log } = await logWithFiveRecords();
    log.append([batch({ baseOffset: 5, payload: 300 })]);
    await world.stop();
    const path = `/data/logs/${log.key.topicId}-0/00000000000000000000.log`;
    flipBit(world.disk, path, 8 * 300);
    await world.start();
    const damaged = { from: offset(0), maxBytes: 100, upTo: offset(6) };
    await expect(world.run(Promise.resolve(world.log().read(damaged)))).rejects.toMatchObject({
      code: 'CORRUPT_LOG',
    });
    const intact = { from: offset(5), maxBytes: 100, upTo: offset(6) };
    expect((await world.run(Promise.resolve(world.log().read(intact)))).endOffset).toBe(6);
  });

  it('fails with CORRUPT_LOG when a corrupt last offset points past the log end', async () => {
    const { world, log } = await logWithFiveRecords();
    log.append([batch({ baseOffset: 5, payload: 300 })]);
    await world.stop();
    const path = `/data/logs/${log.key.topicId}-0/00000000000000000000.log`;
    flipBit(world.disk, path, 8 * layout.lastOffsetDelta + 1);
    await world.start();
    const request = { from: offset(0), maxBytes: 100, upTo: offset(6) };
    const reading = Promise.resolve(world.log().read(request));
    await expect(world.run(reading)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  });

  it('fails a timestamp lookup instead of skipping a corrupt batch', async () => {
    const world = await tenBatches();
    // Corrupt the header of the fourth batch.
    flipBit(world.disk, secondSegment, 8 * (world.disk.file(secondSegment).size / 2 + 7));
    expect(await world.run(world.log().findTimestamp(102))).toMatchObject({ baseOffset: 2 });
    const lookup = world.run(world.log().findTimestamp(103));
    await expect(lookup).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  });

  it('serves the batches before an unreadable sector, then fails with CORRUPT_LOG', async () => {
    const world = await tenBatches();
    const bad = world.disk.file(secondSegment).size - 1;
    world.disk.faults.add(
      ({ kind, path: file, bytes, position = 0 }) =>
        kind === 'read' && file === secondSegment && position <= bad && position + bytes > bad,
      failWith('EIO'),
    );
    const read = async (from: number) =>
      world.log().read({ from: offset(from), maxBytes: 1e6, upTo: offset(10) });
    expect(await world.run(read(2))).toMatchObject({ endOffset: 3 });
    await expect(world.run(read(3))).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  });

  it('fails with CORRUPT_LOG when the last batch has a wrong base offset', async () => {
    const world = await createWorld(10_000);
    world.limits = { ...world.limits, tailCacheBytes: 0 };
    await world.stop();
    await world.start();
    const log = world.log();
    log.append([batch({ baseOffset: 0 })]);
    await world.run(log.checkpoints.flush());
    const segmentPath = `/data/logs/${log.key.topicId}-0/00000000000000000000.log`;
    const content = world.disk.file(segmentPath).content();
    writeInt64(content, 5, 0);
    world.disk.replaceContent(segmentPath, content);
    const request = { from: offset(0), maxBytes: 100, upTo: offset(1) };
    await expect(world.run(Promise.resolve(log.read(request)))).rejects.toMatchObject({
      code: 'CORRUPT_LOG',
    });
  });
});

describe('LogReader leader epoch check', () => {
  it.each([
    ['too low', 0],
    ['too high', 2],
  ])(
    'fails with CORRUPT_LOG when the only batch of a read has an epoch that is %s',
    async (_, bit) => {
      const { world, read, flipEpoch } = await threeEpochs();
      flipEpoch(1, bit);
      expect(await world.run(read(0))).toMatchObject({ endOffset: 10 });
      await expect(world.run(read(10))).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    },
  );

  it('also covers a batch that straddles the log start offset, as does the corruption scan', async () => {
    const { world, log, read, flipEpoch } = await threeEpochs();
    log.setHighWatermark(offset(30));
    await world.run(log.retention.deleteRecords(offset(15)));
    const throttle = new TokenBucket(world.clock, Number.POSITIVE_INFINITY);
    const scrub = async () => (await world.run(world.directory.scrub(log.key, throttle)))?.damage;
    expect(await world.run(read(15))).toMatchObject({ endOffset: 20 });
    expect(await scrub()).toBeUndefined();
    flipEpoch(1, 0);
    await expect(world.run(read(15))).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    expect(await scrub()).toMatchObject({ at: 10 });
  });

  it('accepts batches whose epoch a concurrent truncation has already removed', async () => {
    const { world, log, read } = await threeEpochs();
    world.stores.flushMs = 100;
    const truncation = log.truncation.truncateTo(offset(20), { keepCopy: false });
    await world.settle(50);
    expect(log.epochs).toHaveLength(2);
    expect(await world.run(read(20))).toMatchObject({ endOffset: 30 });
    await world.run(truncation);
  });
});

describe('LogReader read-ahead', () => {
  it('prefetches the next chunk for a sequential reader', async () => {
    const world = await uncachedLog(12);
    for (const from of [0, 2]) (await readAndSettle(world, from)).release();
    const reads = world.disk.countOf('read');
    const found = await readAndSettle(world, 4);
    expect(concatRead(found).equals(Buffer.concat([batchAt(4), batchAt(5)]))).toBe(true);
    // The only disk read was the prefetch of the next chunk.
    expect(world.disk.countOf('read')).toBe(reads + 1);
    world.disk.faults.add(onOperation('read'), failWith('EIO'));
    expect(
      concatRead(await readAndSettle(world, 6)).equals(Buffer.concat([batchAt(6), batchAt(7)])),
    ).toBe(true);
  });

  it.each([0.75, 2.75])(
    'reads each byte once when the limit is %d large batches',
    async (limit) => {
      const world = await uncachedLog(12);
      let readBytes = 0;
      world.disk.faults.add(({ kind, bytes }) => {
        if (kind === 'read') readBytes += bytes;
        return false;
      }, failWith('EIO'));
      for (let from = 0; from < 12;)
        from = (await readAndSettle(world, from, limit * largePayload)).endOffset;
      expect(readBytes).toBe(12 * batchAt(0).length);
    },
  );

  it('repeats a failed prefetch when the chunk is requested', async () => {
    const world = await uncachedLog(12);
    (await readAndSettle(world, 0)).release();
    // The requested read succeeds, and its prefetch fails.
    let reads = 0;
    const failing = world.disk.faults.add(
      allOf(onOperation('read'), onPath(/\.log$/), () => ++reads > 1),
      failWith('EIO'),
    );
    (await readAndSettle(world, 2)).release();
    expect(failing.hitCount).toBe(1);
    failing.remove();
    expect(
      concatRead(await readAndSettle(world, 4)).equals(Buffer.concat([batchAt(4), batchAt(5)])),
    ).toBe(true);
  });

  it('discards prefetched data after a truncation', async () => {
    const world = await uncachedLog(12);
    for (const from of [0, 2]) (await readAndSettle(world, from)).release();
    await world.run(world.log().truncation.truncateTo(offset(5), { keepCopy: false }));
    for (let at = 5; at < 8; at++) world.log().append([batchAt(at, 0x77)]);
    await world.settle(100);
    expect(
      concatRead(await readAndSettle(world, 4)).equals(
        Buffer.concat([batchAt(4), batchAt(5, 0x77)]),
      ),
    ).toBe(true);
  });

  it('verifies prefetched batches', async () => {
    const world = await uncachedLog(12);
    const [name] = await world.files();
    const fs = world.disk.mount(world.time.clockFor('test'));
    const file = await world.run(
      fs.open(`/data/logs/${world.log().key.topicId}-0/${name}`, 'write'),
    );
    await world.run(file.write([Buffer.from([1])], 5 * batchAt(0).length - 10));
    await world.run(file.close());
    for (const from of [0, 2]) (await readAndSettle(world, from)).release();
    await expect(readAndSettle(world, 4)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  });

  it('frees data prefetched for readers that have gone, even if the log stays loaded', async () => {
    const world = await uncachedLog(72);
    // Four chunks of 4 MiB use up the node's read-ahead budget.
    for (const from of [0, 2, 4, 6]) {
      await readAndSettle(world, from, 1);
      await readAndSettle(world, from + 1, 4 * 2 ** 20);
    }
    world.log().append([batchAt(72)]);
    await world.settle(100_000);
    for (const from of [50, 52]) await readAndSettle(world, from);
    world.disk.faults.add(onOperation('read'), failWith('EIO'));
    expect((await readAndSettle(world, 54)).endOffset).toBe(56);
  });
});

describe('LogReader inline reads', () => {
  /** Returns a log whose files are in the page cache, and whose first two batches have been read. */
  async function cachedLog(count: number, maxInlineReadBytes?: number) {
    const world = await uncachedLog(count, maxInlineReadBytes);
    world.disk.allowsInlineRead = () => true;
    const log = world.log();
    const read = (from: number, maxBytes = twoBatchesBytes) =>
      log.read({ from: offset(from), maxBytes, upTo: log.logEndOffset, mayReadInline: true });
    await world.run(Promise.resolve(read(0)));
    return { world, log, read };
  }

  function expectInline(found: LogRead | Promise<LogRead>, ...expected: Buffer[]): void {
    if (found instanceof Promise) throw new Error('the read was not synchronous');
    expect(concatRead(found).equals(Buffer.concat(expected))).toBe(true);
  }

  it('serve a sequential reader without the thread pool', async () => {
    const { world, read } = await cachedLog(8);
    const reads = world.disk.countOf('read');
    expectInline(read(2), batchAt(2), batchAt(3));
    expectInline(read(4, 1), batchAt(4));
    await world.settle();
    expect(world.disk.countOf('read')).toBe(reads);
  });

  it('give way to the thread pool and read-ahead when the page cache misses', async () => {
    const { world, read } = await cachedLog(8);
    expectInline(read(2), batchAt(2), batchAt(3));
    world.disk.allowsInlineRead = () => false;
    const reads = world.disk.countOf('read');
    expect(await world.run(Promise.resolve(read(4)))).toMatchObject({ endOffset: 6 });
    await world.settle();
    expect(world.disk.countOf('read')).toBe(reads + 2);
  });

  it('leave read-ahead on for readers that use the thread pool', async () => {
    const { world, read } = await cachedLog(8);
    expectInline(read(2), batchAt(2), batchAt(3));
    const reads = world.disk.countOf('read');
    await readAndSettle(world, 4);
    expect(world.disk.countOf('read')).toBe(reads + 2);
  });

  it('stop at the allowance of a tick, and resume in the next', async () => {
    const { world, read } = await cachedLog(10, largePayload);
    expectInline(read(2), batchAt(2), batchAt(3));
    const overAllowance = read(4);
    expect(overAllowance).toBeInstanceOf(Promise);
    await world.run(Promise.resolve(overAllowance));
    await world.settle();
    expectInline(read(6), batchAt(6), batchAt(7));
  });

  it('never return a corrupt batch', async () => {
    const { world, read } = await cachedLog(4);
    flipBit(world.disk, firstSegment, 8 * (3 * batchAt(0).length - 1));
    await expect(world.run(Promise.resolve(read(2)))).rejects.toMatchObject({
      code: 'CORRUPT_LOG',
    });
  });

  it('forget their position when the log is truncated', async () => {
    const { world, log, read } = await cachedLog(4);
    await world.run(log.truncation.truncateTo(offset(1), { keepCopy: false }));
    const replacements = [1, 2].map((baseOffset) => batch({ baseOffset, payload: 100 }));
    log.append(replacements);
    await world.settle();
    const found = await world.run(Promise.resolve(read(2)));
    expect(found.buffers).toEqual(replacements.slice(1));
  });
});

describe('reads during record deletion', () => {
  it('fail with OFFSET_OUT_OF_RANGE when their segment is deleted', async () => {
    const read = (log: PartitionLog) => log.read({ from: offset(0), maxBytes: 1, upTo: offset(6) });
    expect(await deleteDuring(read)).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  });

  it('continue a timestamp lookup in the remaining segments', async () => {
    expect(await deleteDuring((log) => log.findTimestamp(0))).toMatchObject({ baseOffset: 3 });
  });
});
