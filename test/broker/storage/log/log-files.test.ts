import { describe, expect, it } from 'vitest';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { maxConcurrentIndexScans } from '../../../../broker/storage/log-context.ts';
import { logName } from '../../../../broker/storage/log-key.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { type FileOperation } from '../../../../tools/testing/virtual/disk-faults.ts';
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
import { keyOf, LogWorld } from '../log-world.ts';

const payload = 500_000;
/** Scanning all of them takes twenty reads. */
const batchCount = 40;
const fewReads = 6;
const unloadMs = 15_000;

const countReads = (world: LogWorld, ms = 0) =>
  world.disk.faults.add(onOperation('read'), slowBy(ms));

/** Three segments of one record each. */
async function threeSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 200 };
  await world.start();
  await world.appendSingly(await world.create(), 3, 100);
  world.log().setHighWatermark(offset(3));
  return world;
}

async function failFirstLoad(): Promise<LogWorld> {
  const world = await threeSegments();
  await world.stop();
  await world.start();
  world.disk.faults.add(allOf(onOperation('list'), nth(1)), failWith('EMFILE'));
  return world;
}

async function readLast(world: LogWorld): Promise<number> {
  const read = await world.log().read({ from: offset(2), upTo: offset(3), maxBytes: 1 });
  return read.endOffset;
}

/** Two logs with one record each. The first log's file is shorter than its metadata says. */
async function withShortenedSegment(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  for (const partition of [0, 1]) await world.appendSingly(await world.create(partition), 1, 600);
  await world.stop();
  await world.start();
  const path = `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`;
  const file = await world.run(world.disk.mount(world.clock).open(path, 'write'));
  await world.run(file.truncate(100));
  await world.run(file.close());
  return world;
}

function appendToBoth(world: LogWorld): void {
  for (const at of [0, 1]) world.log(at).append([batch({ baseOffset: 1, payload: 600 })]);
}

async function append(world: LogWorld, payloads: readonly number[], partition = 0): Promise<void> {
  const log = world.log(partition);
  for (const bytes of payloads) {
    const baseOffset = log.logEndOffset;
    log.append([batch({ baseOffset, payload: bytes, timestamp: 1_000 + baseOffset })]);
  }
  await world.settle(100);
  expect(log.storedEnd).toBe(log.logEndOffset);
}

async function unloadedLogs(
  payloads = Array.from({ length: batchCount }, () => payload),
  logs = 1,
): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { tailCacheBytes: 0 };
  await world.start();
  for (let partition = 0; partition < logs; partition++) {
    await world.create(partition);
    await append(world, payloads, partition);
  }
  await world.settle(unloadMs);
  return world;
}

/** Resolves to the end of the batch that was read. */
async function readAt(world: LogWorld, at: number, partition = 0): Promise<number> {
  const read = await world
    .log(partition)
    .read({ from: offset(at), upTo: offset(at + 1), maxBytes: 1 });
  return read.endOffset;
}

/** Each lookup costs as much as a small write, and thousands of logs may load at once. */
function recordLookups(world: LogWorld): string[] {
  const kinds: string[] = [];
  const record = ({ kind, path }: FileOperation): boolean => {
    const isLookup = kind === 'list' || kind === 'stat' || kind === 'make-directory';
    if (isLookup && path.includes(logName(keyOf(0)))) kinds.push(kind);
    return false;
  };
  world.disk.faults.add(record, slowBy(0));
  return kinds;
}

describe('loading an idle log', () => {
  it('keeps appending to the same segment after an unload or restart', async () => {
    const world = new LogWorld();
    world.limits = { checkpointMs: 50 };
    await world.start();
    await world.create();
    for (let at = 0; at < 3; at++) {
      world.log().append([batch({ baseOffset: at })]);
      await world.settle(10_000);
      expect(world.time.isIdle).toBe(true);
    }
    await world.stop();
    await world.start();
    world.log().append([batch({ baseOffset: 3 })]);
    await world.settle(10_000);
    expect(await world.run(world.files())).toHaveLength(1);
  });

  it('does not load twice when a checkpoint unloads the log during a load', async () => {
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

  it.each<[string, (log: PartitionLog) => unknown]>([
    ['read', (log) => log.read({ from: offset(2), maxBytes: 1, upTo: offset(3) })],
    ['truncation', (log) => log.truncation.truncateTo(offset(3), { keepCopy: false })],
  ])(
    'fails a %s when the last segment is missing, until a restart recovers the log',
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
      await expect(world.run(using)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
      await world.crash();
      expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 2 }]);
      await world.run(world.log().truncation.resetTo(offset(10)));
    },
  );

  it('needs only one directory listing and one stat', async () => {
    const world = await unloadedLogs([100]);
    await world.stop();
    await world.start();
    const lookups = recordLookups(world);
    await append(world, [100]);
    expect(lookups).toEqual(['list', 'stat']);
  });

  it('does not scan the segment in order to append or to find an offset', async () => {
    const world = await unloadedLogs();
    const reads = countReads(world);
    await append(world, [100]);
    expect(reads.hitCount).toBe(0);
    expect(await world.run(readAt(world, 30))).toBe(31);
    expect(reads.hitCount).toBeLessThan(fewReads);
  });

  it('does not reuse a stale index for different batches of the same total size', async () => {
    const world = await unloadedLogs([100_000, 200_000]);
    await world.run(world.log().truncation.truncateTo(offset(0), { keepCopy: false }));
    await append(world, [200_000, 100_000]);
    await world.settle(unloadMs);
    expect(await world.run(readAt(world, 1))).toBe(2);
  });

  it.each(['reload', 'crash'])(
    'rolls the segment by its first timestamp after a %s',
    async (after) => {
      const world = await unloadedLogs([100, 100]);
      if (after === 'crash') await world.crash();
      world.log().metadata.configure({ ...defaultLogConfig, segmentMs: 2 });
      await append(world, [100]);
      expect(await world.run(world.files())).toHaveLength(2);
    },
  );
});

describe('loading a log on disk errors', () => {
  it('fails only the read that triggered the load, and stores the next append', async () => {
    const world = await failFirstLoad();
    await expect(world.run(readLast(world))).rejects.toMatchObject({ cause: { errno: 'EMFILE' } });
    world.log().append([batch({ baseOffset: 3 })]);
    await world.settle();
    expect(world.fatal).toBeUndefined();
    expect(world.log().storedEnd).toBe(4);
  });

  it('lets a truncation succeed when it is retried', async () => {
    const world = await failFirstLoad();
    const truncate = () =>
      world.run(world.log().truncation.truncateTo(offset(2), { keepCopy: true }));
    await expect(truncate()).rejects.toMatchObject({ errno: 'EMFILE' });
    expect(await truncate()).toBe(2);
  });

  it('does not load the log again when a retried load overlaps an unload', async () => {
    const world = await failFirstLoad();
    const lists = world.disk.faults.add(onOperation('list'), slowBy(100));
    const retry = world
      .log()
      .findTimestamp(0)
      .catch(() => readLast(world));
    const unloading = world.directory.checkpoint();
    await world.settle(150);
    const concurrent = readLast(world);
    await world.settle(10);
    expect(lists.hitCount).toBe(2);
    await world.run(Promise.all([retry, unloading, concurrent]));
  });

  it('treats a failed sync as fatal and does not retry it', async () => {
    const world = await threeSegments();
    await world.stop();
    await world.start();
    // Commit the deletion, but leave its file for the next load to remove.
    const held = world.disk.faults.add(onOperation('remove'), hang);
    world
      .log()
      .retention.deleteRecords(offset(1))
      .catch(() => undefined);
    await world.settle();
    world.kill();
    held.remove();
    await world.start();
    world.disk.faults.add(onOperation('sync-directory'), failWith('EIO'));
    await expect(world.run(readLast(world))).rejects.toMatchObject({ cause: { errno: 'EIO' } });
    expect(world.fatal).toMatchObject({ operation: 'sync-directory' });
    await expect(world.run(readLast(world))).rejects.toMatchObject({ cause: { errno: 'EIO' } });
  });
});

describe('loading a log whose segment is too short', () => {
  it('fails only that log, and the next startup recovers it', async () => {
    const world = await withShortenedSegment();
    const failures: string[] = [];
    world.log(0).listener = { onStored() {}, onFailure: ({ code }) => failures.push(code) };
    appendToBoth(world);
    await world.settle(60_000);
    expect(failures).toEqual(['CORRUPT_LOG']);
    expect(world.fatal).toBeUndefined();
    expect(world.log(1).storedEnd).toBe(2);
    await world.stop();
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 0 }]);
  });

  it('lets a concurrent checkpoint and shutdown complete', async () => {
    const world = await withShortenedSegment();
    const folder = new RegExp(`${logName(keyOf(0))}$`);
    world.disk.faults.add(allOf(onOperation('list'), onPath(folder)), slowBy(500));
    appendToBoth(world);
    await world.settle(100);
    await world.run(world.directory.checkpoint());
    await world.stop();
    expect(world.fatal).toBeUndefined();
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 0 }]);
  });
});

describe('loading a log after a crash', () => {
  it('lists the folder only once', async () => {
    const world = await unloadedLogs([100]);
    await append(world, [100]);
    const lookups = recordLookups(world);
    await world.crash();
    expect(lookups).toEqual(['stat', 'list', 'stat']);
  });

  it('does not scan flushed data in order to recover, append or read at the end', {
    tags: 'slow',
  }, async () => {
    const world = await unloadedLogs();
    await append(world, [100, 100]);
    const reads = countReads(world);
    await world.crash();
    await append(world, [100]);
    await world.settle(unloadMs);
    expect(await world.run(readAt(world, batchCount + 1))).toBe(batchCount + 2);
    expect(reads.hitCount).toBeLessThan(2 * fewReads);
  });

  it('rebuilds the index once, when older records are first looked up', {
    tags: 'slow',
  }, async () => {
    const world = await unloadedLogs();
    await world.crash();
    await append(world, [100]);
    expect(await world.run(world.log().findTimestamp(1_020))).toMatchObject({ baseOffset: 20 });
    await world.settle(unloadMs);
    const reads = countReads(world);
    expect(await world.run(readAt(world, 30))).toBe(31);
    expect(reads.hitCount).toBeLessThan(fewReads);
  });

  it('limits how many indexes are rebuilt concurrently', async () => {
    const count = 5 * maxConcurrentIndexScans;
    const world = await unloadedLogs([100, 100], count);
    await world.crash();
    const partitions = Array.from({ length: count }, (_, partition) => partition);
    for (const partition of partitions) await append(world, [100], partition);
    const reads = countReads(world, 100);
    const ends = Promise.all(partitions.map((partition) => readAt(world, 1, partition)));
    await world.settle(50);
    expect(reads.hitCount).toBe(maxConcurrentIndexScans);
    expect(await world.run(ends)).toEqual(partitions.map(() => 2));
  });
});

describe('repairs of several logs', () => {
  it('write through one descriptor at a time', async () => {
    const world = new LogWorld();
    await world.start();
    for (const partition of [0, 1]) await world.appendSingly(await world.create(partition), 1, 100);
    await world.settle(5_000);
    const nextSegment = onPath(/0{19}1\.log$/);
    const opens = world.disk.faults.add(allOf(onOperation('open'), nextSegment), slowBy(0));
    world.disk.faults.add(allOf(onOperation('sync'), nextSegment), slowBy(1_000));
    const seals = [0, 1].map((at) => world.directory.repair(world.log(at), (log) => log.seal()));
    await world.settle(500);
    expect(opens.hitCount).toBe(1);
    expect(await world.run(Promise.all(seals))).toEqual([true, true]);
  });
});
