import { describe, expect, it } from 'vitest';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { retainedBytes } from '../../../../proto/model/primitives/buffer-retention.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  shortTo,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

/** With some of these, memory runs low between a log's flush request and its round. */
const seeds = [5, 9, 10];
const logCount = 24;
const budgetBytes = 64 * 1024;
const onSegmentWrite = allOf(onOperation('write'), onPath(/\.log$/));

const minute = 60_000;

/** Appends to random logs, at a rate that keeps much of the backlog budget in use. */
async function appendRandomly(seed: number): Promise<LogWorld> {
  const random = new SeededRandom(seed);
  const world = new LogWorld();
  world.disk.latency = () => random.below(3);
  world.limits = { maxUnstoredBytes: budgetBytes };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  for (let round = 0; round < 400; round++) {
    for (let count = random.below(8); count > 0; count--) {
      const log = world.log(random.below(logCount));
      log.append([batch({ baseOffset: log.logEndOffset, payload: 100 + random.below(4000) })]);
    }
    await world.settle(random.below(3));
  }
  await world.settle(1000);
  return world;
}

/** Enough busy logs that their appends go through the flush journal. */
async function journaledLogs(limits: Partial<LogLimits> = {}): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, ...limits };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  for (let round = 0; round < 2; round++) {
    appendToAll(world, round, 100);
    await world.settle();
  }
  expect(world.usesJournal).toBe(true);
  return world;
}

function appendToAll(world: LogWorld, baseOffset: number, payload: number): void {
  const timestamp = 5 * baseOffset;
  for (let partition = 0; partition < logCount; partition++) {
    world.log(partition).append([batch({ baseOffset, payload, timestamp })]);
  }
}

/** Journaled logs, one second before their segments reach `segmentMs`. */
async function aboutToRoll() {
  const world = new LogWorld();
  world.limits = { checkpointMs: 1_000 * minute };
  world.config = { ...world.config, segmentMs: 10 * minute };
  await world.start();
  for (let partition = 0; partition < logCount; partition++) await world.create(partition);
  const appendRound = (baseOffset: number): void => {
    for (let partition = 0; partition < logCount; partition++)
      world.log(partition).append([batch({ baseOffset, payload: 100 })]);
  };
  for (const at of [0, 1]) {
    appendRound(at);
    await world.settle();
  }
  expect(world.usesJournal).toBe(true);
  await world.settle(10 * minute - 1_000);
  return { world, appendRound };
}

describe('write-ahead journal with many busy logs', () => {
  it.each(seeds)(
    'stores every accepted batch under memory pressure (seed %i)',
    { tags: 'slow' },
    async (seed) => {
      const world = await appendRandomly(seed);
      const lagging = Array.from({ length: logCount }, (_, partition) => world.log(partition))
        .filter((log) => log.storedEnd < log.logEndOffset)
        .map((log) => ({ storedEnd: log.storedEnd, logEndOffset: log.logEndOffset }));
      expect(lagging).toEqual([]);
      expect(world.usesJournal).toBe(true);
      expect(world.fatal).toBeUndefined();
    },
  );

  it('journals each batch only once when its segment write is deferred', async () => {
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
        const appended = batch({ baseOffset: round, payload: 8000 });
        world.log(partition).append([appended]);
        accepted += appended.length;
      }
      await world.settle(5);
    }
    expect(world.log(0).storedEnd).toBe(40);
    expect(bytes.segments).toBeGreaterThan(accepted / 2);
    expect(bytes.segments).toBeLessThanOrEqual(accepted);
    // Allow for block headers and padding.
    expect(bytes.journal).toBeLessThan(1.15 * accepted);
  });

  it('does not retain whole request buffers for small batches that await their segment write', {
    tags: 'slow',
  }, async () => {
    const world = new LogWorld();
    const maxUnstoredBytes = 1024 * 1024;
    world.limits = { maxUnstoredBytes };
    await world.start();
    const logs = [];
    for (let partition = 0; partition < 6; partition++) logs.push(await world.create(partition));
    const sent = Array.from({ length: 100 }, (_, at) => batch({ baseOffset: at, fill: at }));
    for (const appended of sent) {
      const message = Buffer.alloc(100_000);
      for (const [at, log] of logs.entries()) {
        const from = at * appended.length;
        log.append([message.subarray(from, from + appended.copy(message, from))]);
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

  it('limits the number of tiny batches in memory, although their bytes would fit', async () => {
    const maxBatches = 4_096;
    const world = await journaledLogs({ maxUnstoredBytes: 512 * maxBatches });
    const logs = Array.from({ length: logCount }, (_, partition) => world.log(partition));
    const tiny = (baseOffset = 0) => batch({ baseOffset, payload: 1 });
    const append = (count: number) =>
      logs.flatMap((log) =>
        Array.from({ length: count }, () => log.append([tiny(log.logEndOffset)])),
      );
    const held = () =>
      logs.reduce((sum, log) => sum + log.capacity.unstoredBytes, 0) / tiny().length;
    for (let round = 0; round < 20; round++) {
      expect(append(20).filter(({ kind }) => kind === 'rejected')).toEqual([]);
      await world.settle(5);
      expect(held()).toBeLessThan(0.6 * maxBatches);
    }
    expect(append(200).at(-1)).toEqual({ kind: 'rejected', code: 'OVERLOADED' });
    await world.settle();
    expect(append(20).filter(({ kind }) => kind === 'rejected')).toEqual([]);
  });

  it('stores new batches while a slow segment write is in flight', async () => {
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

  it('keeps the tail cache within its budget when journaled logs go quiet', async () => {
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
});

describe('write-ahead journal on a full or failing disk', () => {
  it('retries the segment write of journaled batches and rejects appends meanwhile', async () => {
    const world = await journaledLogs();
    const full = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
    const unknown = world.disk.faults.add(onOperation('free-bytes'), failWith('EIO'));
    appendToAll(world, 2, 100);
    await world.settle(1);
    expect(world.log(0).storedEnd).toBe(3);
    const flushed = world.log(0).checkpoints.flush();
    await world.settle(5_000);
    expect(full.hitCount).toBeGreaterThan(1);
    expect(world.fatal).toBeUndefined();
    expect(world.log(0).logEndOffset).toBe(3);
    // The unwritten batch can still be found by timestamp.
    expect(await world.run(world.log(0).findTimestamp(9))).toMatchObject({ baseOffset: 2 });
    expect(world.log(0).append([batch({ baseOffset: 3, payload: 100 })])).toEqual({
      kind: 'rejected',
      code: 'DISK_FULL',
    });

    full.remove();
    unknown.remove();
    await world.run(flushed);
    await world.settle(1_000);
    // This append is rejected, but triggers a new free-space sample.
    world.log(0).append([batch({ baseOffset: 3, payload: 100 })]);
    await world.settle(1_000);
    expect(world.log(0).append([batch({ baseOffset: 3, payload: 100 })])).toMatchObject({
      kind: 'accepted',
    });
    await world.settle();
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log(0).logEndOffset).toBe(4);
  });

  it('keeps a batch whose segment write fails while it is being journaled', async () => {
    const world = await journaledLogs();
    const log = world.log(0);
    await world.run(log.checkpoints.flush());
    const events: unknown[] = [];
    log.listener = {
      onStored: (end) => events.push(end),
      onFailure: ({ code }) => events.push(code),
    };
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.journal$/)), hang);
    const full = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
    appendToAll(world, 2, 100);
    await world.settle(1);
    // Force a segment write while the journal write is in flight.
    const flushed = log.checkpoints.flush();
    await world.settle();
    expect(full.hitCount).toBe(1);
    slow.remove();
    await world.run(flushed);
    expect(events).toEqual([3]);
    full.remove();
    await world.settle(5_000);
    expect(world.fatal).toBeUndefined();
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.log(0).logEndOffset).toBe(3);
  });

  it('keeps a batch whose segment write failed, however long undoing the partial write takes', async () => {
    const world = await journaledLogs({ journalFileBytes: 16_384, maxJournalFiles: 2 });
    const firstLogFile = onPath(/-0\/.*\.log$/);
    world.disk.faults.add(allOf(onOperation('write'), firstLogFile), failWith('EIO'));
    const rollback = world.disk.faults.add(allOf(onOperation('truncate'), firstLogFile), hang);
    appendToAll(world, 2, 100);
    await world.settle();
    expect(world.log(0).storedEnd).toBe(3);
    void world
      .log(0)
      .checkpoints.flush()
      .catch(() => undefined);
    await world.settle();
    expect(rollback.hitCount).toBe(1);
    // The other logs append enough to wrap around the ring.
    const others = Array.from({ length: logCount - 1 }, (_, at) => keyOf(at + 1));
    for (let at = 3; at < 20; at++) await world.appendToEach(others, at);
    world.kill();
    world.disk.faults.clear();
    await world.start();
    expect(world.log(0).logEndOffset).toBe(3);
  });

  it('resumes after the journal itself has hit a full disk', async () => {
    const world = await journaledLogs();
    const full = world.disk.faults.add(onOperation('write'), failWith('ENOSPC'));
    appendToAll(world, 2, 100);
    await world.settle(2_000);
    expect(world.fatal).toBeUndefined();
    expect(world.log(0).storedEnd).toBe(2);

    full.remove();
    await world.settle(2_000);
    expect(world.log(0).storedEnd).toBe(3);
    for (const round of [3, 4]) {
      appendToAll(world, round, 100);
      await world.settle();
    }
    // Only the journal can store these.
    world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), hang);
    appendToAll(world, 5, 100);
    await world.settle(5);
    expect(world.log(0).storedEnd).toBe(6);
    world.powerLoss(new SeededRandom(1), 'drop');
    world.disk.faults.clear();
    await world.start();
    const { recovered } = world.directory;
    expect(
      recovered.filter((report) => report.verdict === 'whole' && report.logEndOffset === 6),
    ).toHaveLength(logCount);
  });

  it('does not replay a discarded batch over one that was stored later', async () => {
    const world = await journaledLogs();
    const log = world.log(0);
    await world.run(log.checkpoints.flush());
    // Only the padding is lost, so a redo would find the block intact.
    const isJournalWrite = allOf(onOperation('write'), onPath(/\.journal$/));
    const short = world.disk.faults.add(allOf(isJournalWrite, nth(1)), shortTo(8_000));
    const full = [
      world.disk.faults.add(allOf(isJournalWrite, nth(2)), failWith('ENOSPC')),
      world.disk.faults.add(onSegmentWrite, failWith('ENOSPC')),
    ];
    appendToAll(world, 2, 100);
    await world.settle();
    expect(short.hitCount).toBe(1);
    expect(log.logEndOffset).toBe(2);
    for (const fault of full) fault.remove();
    // Stall another log's write-behind, so that the journal file stays in use.
    world.disk.faults.add(allOf(onOperation('write'), onPath(/-1\/.*\.log$/)), hang);
    log.append([]);
    await world.settle(2_000);

    const later = batch({ baseOffset: 2, payload: 100, fill: 0x7a });
    expect(log.append([later]).kind).toBe('accepted');
    await world.settle();
    expect(log.storedEnd).toBe(3);
    world.kill();
    world.disk.faults.clear();
    await world.start();
    const read = world.log(0).read({ from: offset(2), maxBytes: 1e6, upTo: offset(3) });
    expect((await world.run(Promise.resolve(read))).buffers).toEqual([later]);
  });

  it('fails startup with DISK_FULL until there is space to replay the journal', async () => {
    const world = await journaledLogs();
    appendToAll(world, 2, 100);
    await world.settle(5);
    world.powerLoss(new SeededRandom(1), 'drop');
    const full = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
    await expect(world.start()).rejects.toMatchObject({
      code: 'DISK_FULL',
      details: { path: '/data' },
    });
    world.kill();
    full.remove();
    await world.start();
    expect(world.log(0).logEndOffset).toBe(3);
  });
});

describe('write-ahead journal when a segment is due to roll', () => {
  it('keeps a batch in the segment that an in-flight journal block refers to', async () => {
    const { world, appendRound } = await aboutToRoll();
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.journal$/)), hang);
    appendRound(2);
    await world.settle(2_000);
    expect(slow.hitCount).toBe(1);
    appendRound(3);
    await world.settle();
    slow.remove();
    await world.settle(1_000);
    expect(world.log().storedEnd).toBe(4);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(new Set(world.directory.recovered.map(({ verdict }) => verdict))).toEqual(
      new Set(['whole']),
    );
    expect(world.log().logEndOffset).toBe(4);
  });

  it('keeps a batch in the segment that a failed but intact journal block refers to', async () => {
    const { world, appendRound } = await aboutToRoll();
    const { faults } = world.disk;
    const isJournalWrite = allOf(onOperation('write'), onPath(/\.journal$/));
    faults.add(allOf(isJournalWrite, nth(1)), shortTo(8_000));
    const full = faults.add(allOf(isJournalWrite, nth(2)), failWith('ENOSPC'));
    const slow = faults.add(isJournalWrite, hang);
    appendRound(2);
    await world.settle(2_000);
    slow.remove();
    await world.settle();
    expect(full.hitCount).toBe(1);
    expect(world.log().storedEnd).toBe(3);
    await world.crash();
    expect(world.directory.damagedLogs()).toEqual([]);
    expect(world.log().logEndOffset).toBe(3);
  });
});
