/** What a log reads when it is used again, after a rest or a crash: little, however much it holds. */
import { describe, expect, test } from 'vitest';
import { defaultLogConfig } from '../../../broker/storage/log-config.ts';
import { maxConcurrentIndexScans } from '../../../broker/storage/log-context.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import { type FileOperation, onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const payload = 500_000;
/** Reading all of them takes twenty reads. */
const held = 40;
const fewReads = 6;
const restMs = 15_000;

async function append(world: LogWorld, payloads: readonly number[], partition = 0): Promise<void> {
  const log = world.log(partition);
  for (const bytes of payloads) {
    const baseOffset = log.logEndOffset;
    log.append([batch({ baseOffset, payload: bytes, timestamp: 1_000 + baseOffset })]);
  }
  await world.settle(100);
  expect(log.storedEnd).toBe(log.logEndOffset);
}

async function rested(
  payloads = Array.from({ length: held }, () => payload),
  logs = 1,
): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { tailCacheBytes: 0 };
  await world.start();
  for (let partition = 0; partition < logs; partition++) {
    await world.create(partition);
    await append(world, payloads, partition);
  }
  await world.settle(restMs);
  return world;
}

/** Resolves to the end of the batch that was read. */
async function readAt(world: LogWorld, at: number, partition = 0): Promise<number> {
  const read = await world
    .log(partition)
    .read({ from: offset(at), upTo: offset(at + 1), maxBytes: 1 });
  return read.endOffset;
}

const countReads = (world: LogWorld, ms = 0) =>
  world.disk.faults.add(onOperation('read'), slowBy(ms));

/** Each costs the event loop as much as a small write, and thousands of logs may wake or recover at once. */
function lookupsOfLog(world: LogWorld): string[] {
  const kinds: string[] = [];
  const note = ({ kind, path }: FileOperation): boolean => {
    const isLookup = kind === 'list' || kind === 'stat' || kind === 'make-directory';
    if (isLookup && path.includes(logName(keyOf(0)))) kinds.push(kind);
    return false;
  };
  world.disk.faults.add(note, slowBy(0));
  return kinds;
}

describe('after a rest', () => {
  test('a log is written on after one look at its folder and one at its file', async () => {
    const world = await rested([100]);
    await world.stop();
    await world.start();
    const lookups = lookupsOfLog(world);
    await append(world, [100]);
    expect(lookups).toEqual(['list', 'stat']);
  });

  test('a log is written on without a read, and read anywhere with few', async () => {
    const world = await rested();
    const reads = countReads(world);
    await append(world, [100]);
    expect(reads.hitCount).toBe(0);
    expect(await world.run(readAt(world, 30))).toBe(31);
    expect(reads.hitCount).toBeLessThan(fewReads);
  });

  test('other batches of the same length in all are not looked for by the index of those that were cut', async () => {
    const world = await rested([100_000, 200_000]);
    await world.run(world.log().truncateTo(offset(0), { keepCopy: false }));
    await append(world, [200_000, 100_000]);
    await world.settle(restMs);
    expect(await world.run(readAt(world, 1))).toBe(2);
  });
});

describe('after a crash', () => {
  test('the folder of a log is listed once', async () => {
    const world = await rested([100]);
    await append(world, [100]);
    const lookups = lookupsOfLog(world);
    await world.crash();
    expect(lookups).toEqual(['stat', 'list', 'stat']);
  });

  test('start, writes, checkpoints and reads at the end leave what was flushed before unread', async () => {
    const world = await rested();
    await append(world, [100, 100]);
    const reads = countReads(world);
    await world.crash();
    await append(world, [100]);
    await world.settle(restMs);
    expect(await world.run(readAt(world, held + 1))).toBe(held + 2);
    expect(reads.hitCount).toBeLessThan(2 * fewReads);
  });

  test('earlier records are found by offset and time, and their segment is read for that once', async () => {
    const world = await rested();
    await world.crash();
    await append(world, [100]);
    expect(await world.run(world.log().findTimestamp(1_020))).toMatchObject({ baseOffset: 20 });
    await world.settle(restMs);
    const reads = countReads(world);
    expect(await world.run(readAt(world, 30))).toBe(31);
    expect(reads.hitCount).toBeLessThan(fewReads);
  });

  test('the segments of very many logs are read for their indexes a few at a time', async () => {
    const count = 5 * maxConcurrentIndexScans;
    const world = await rested([100, 100], count);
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

test.each(['rest', 'crash'])(
  'after a %s a segment rolls by the time of its first batch',
  async (after) => {
    const world = await rested([100, 100]);
    if (after === 'crash') await world.crash();
    world.log().configure({ ...defaultLogConfig, segmentMs: 2 });
    await append(world, [100]);
    expect(await world.run(world.files())).toHaveLength(2);
  },
);
