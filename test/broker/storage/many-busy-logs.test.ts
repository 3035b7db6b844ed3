/** Many logs that are busy at once share the journal and one bound of memory: none is forgotten. */
import { describe, expect, test } from 'vitest';
import { retainedBytes } from '../../../proto/model/buffer-retention.ts';
import { offset } from '../../../proto/model/offset.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

/** In some of these memory becomes scarce between a log's wish for the journal and its round. */
const seeds = [5, 9, 10];
const logCount = 24;
const budgetBytes = 64 * 1024;

/** Appends to logs at random, a few each turn, mostly at a throttle that keeps much of the memory in use. */
async function busy(seed: number): Promise<LogWorld> {
  const random = new SeededRandom(seed);
  const world = new LogWorld();
  world.disk.latency = () => random.below(3);
  world.limits = { maxUnstoredBytes: budgetBytes };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  for (let turn = 0; turn < 400; turn++) {
    for (let count = random.below(8); count > 0; count--) {
      const log = world.log(random.below(logCount));
      log.append([batch({ baseOffset: log.logEndOffset, payload: 100 + random.below(4000) })]);
    }
    await world.settle(random.below(3));
  }
  await world.settle(1000);
  return world;
}

describe('many busy logs', () => {
  test.each(seeds)('store what each accepted, seed %i', async (seed) => {
    const world = await busy(seed);
    const behind = Array.from({ length: logCount }, (_, partition) => world.log(partition))
      .filter((log) => log.storedEnd < log.logEndOffset)
      .map((log) => ({ storedEnd: log.storedEnd, logEndOffset: log.logEndOffset }));
    expect(behind).toEqual([]);
    expect(world.usesJournal).toBe(true);
    expect(world.fatal).toBeUndefined();
  });

  test('have their bytes in the journal once, also when these are written behind it', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0 };
    await world.start();
    for (let partition = 0; partition < logCount; partition++) await world.create(partition);
    const bytes = { journal: 0, segments: 0 };
    world.disk.faults.add(
      (operation) => {
        if (operation.kind !== 'write') return false;
        const isJournal = operation.path.endsWith('.journal');
        bytes[isJournal ? 'journal' : 'segments'] += operation.bytes;
        return false;
      },
      { kind: 'skip' },
    );
    let accepted = 0;
    for (let round = 0; round < 40; round++) {
      for (let partition = 0; partition < logCount; partition++) {
        const one = batch({ baseOffset: round, payload: 8000 });
        world.log(partition).append([one]);
        accepted += one.length;
      }
      await world.settle(5);
    }
    expect(world.log(0).storedEnd).toBe(40);
    expect(bytes.segments).toBeGreaterThan(accepted / 2);
    expect(bytes.segments).toBeLessThanOrEqual(accepted);
    // Heads and padding of the blocks come on top.
    expect(bytes.journal).toBeLessThan(1.15 * accepted);
  });

  test('keep no whole messages for the few bytes of them that wait behind the journal', async () => {
    const world = new LogWorld();
    const maxUnstoredBytes = 1024 * 1024;
    world.limits = { maxUnstoredBytes };
    await world.start();
    const logs = [];
    for (let partition = 0; partition < 6; partition++) logs.push(await world.create(partition));
    const sent = Array.from({ length: 100 }, (_, at) => batch({ baseOffset: at, fill: at }));
    for (const one of sent) {
      const message = Buffer.alloc(100_000);
      for (const [at, log] of logs.entries()) {
        const from = at * one.length;
        log.append([message.subarray(from, from + one.copy(message, from))]);
      }
      await world.settle(5);
    }
    const all = { from: offset(0), upTo: offset(sent.length), maxBytes: 1e6 };
    const reads = await Promise.all(logs.map((log) => Promise.resolve(log.read(all))));
    expect(retainedBytes(reads.flatMap(({ buffers }) => buffers))).toBeLessThan(maxUnstoredBytes);
    expect(reads.map(({ buffers }) => buffers)).toEqual(logs.map(() => sent));
    await world.stop();
    await world.start();
    const { buffers } = await world.run(Promise.resolve(world.log(0).read(all)));
    expect(Buffer.concat(buffers)).toEqual(Buffer.concat(sent));
  });

  test('have new bytes in the journal at once while earlier ones are written behind it', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, maxWriteBehindBytes: 10_000 };
    await world.start();
    for (let partition = 0; partition < logCount; partition++) await world.create(partition);
    const appendToAll = (round: number): void => {
      for (let partition = 0; partition < logCount; partition++)
        world.log(partition).append([batch({ baseOffset: round, payload: 4000 })]);
    };
    appendToAll(0);
    await world.settle();
    expect(world.usesJournal).toBe(true);
    const writeMs = 500;
    let writes = 0;
    world.disk.latency = ({ kind, path }) => {
      if (kind !== 'write' || !path.endsWith('.log')) return 0;
      writes++;
      return writeMs;
    };
    for (let round = 1; round < 5; round++) {
      appendToAll(round);
      await world.settle(5);
      expect(world.log(0).storedEnd).toBe(round + 1);
    }
    expect(writes).toBe(logCount);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log(0).logEndOffset).toBe(5);
  });

  test('do not keep the batches of others in memory once they rest', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, tailCacheBytes: 100_000, checkpointMs: 100 };
    await world.start();
    for (let partition = 0; partition < logCount; partition++) await world.create(partition);
    for (let round = 0; round < 3; round++) {
      for (let partition = 0; partition < logCount; partition++)
        world.log(partition).append([batch({ baseOffset: round, payload: 100 })]);
      await world.settle();
    }
    expect(world.usesJournal).toBe(true);
    const log = world.log(0);
    const end = 63;
    for (let at = 3; at < end; at++) {
      log.append([batch({ baseOffset: at, payload: 10_000 })]);
      await world.settle(20);
    }
    let bytesInMemory = 0;
    for (let at = 3; at < end; at++) {
      const read = log.read({ from: offset(at), maxBytes: 1, upTo: offset(at + 1) });
      if (read instanceof Promise) await world.run(read);
      else bytesInMemory += read.bytes;
    }
    expect(bytesInMemory).toBeLessThan(110_000);
  });

  test('leave threads to reads and writes while the flushes behind them are slow', async () => {
    const flushMs = 200;
    const ends: number[] = [];
    let atOnce = 0;
    const world = new LogWorld();
    world.config = { ...world.config, flush: 'os' };
    world.limits = { checkpointMs: 1000 };
    await world.start();
    for (let partition = 0; partition < logCount; partition++) await world.create(partition);
    for (let partition = 0; partition < logCount; partition++)
      world.log(partition).append([batch({ baseOffset: 0, payload: 100 })]);
    await world.settle();
    world.disk.latency = ({ kind, path }) => {
      if (kind !== 'sync' || !path.endsWith('.log')) return 0;
      const nowMs = world.clock.now();
      ends.push(nowMs + flushMs);
      atOnce = Math.max(atOnce, ends.filter((endMs) => endMs > nowMs).length);
      return flushMs;
    };
    await world.settle(10_000);
    expect(ends.length).toBeGreaterThanOrEqual(logCount);
    expect(atOnce).toBe(2);
  });
});
