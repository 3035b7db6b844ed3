import { describe, expect, test } from 'vitest';
import { type DumpLine, dumpLog } from '../../../broker/storage/inspect/log-dump.ts';
import { verifyLogs } from '../../../broker/storage/inspect/log-verify.ts';
import { withOfflineDirectory } from '../../../broker/storage/inspect/offline-directory.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { BatchBuilder, unsequenced } from '../../../proto/records/batch-builder.ts';
import { stampBatch } from '../../../proto/records/batch-header.ts';
import { loadZstd } from '../../../proto/records/compression/zstd.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** A node that wrote 60 batches over several segments and stopped. */
async function stopped(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 4000 };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < 60; at++)
    log.append([batch({ baseOffset: at, payload: 200, epoch: at >> 4 })]);
  await world.settle();
  await world.stop();
  return world;
}

const path = `/data/logs/${keyOf(0).topicId}-0`;

async function look<Result>(
  world: LogWorld,
  work: Parameters<typeof withOfflineDirectory<Result>>[2],
): Promise<Result> {
  const { clock } = world.time;
  const ports = { fs: world.disk.mount(clock), stores: world.stores.mount(clock), clock };
  const progress = { isOver: false };
  const looking = withOfflineDirectory(ports, '/data', work).finally(() => {
    progress.isOver = true;
  });
  looking.catch(() => undefined);
  // The disk is on virtual time; packages of codecs are loaded by the machine that the test runs on.
  while (!progress.isOver) {
    await world.settle();
    await new Promise((resolve) => setImmediate(resolve));
  }
  return looking;
}

/** Names and sizes of the segments of the first log. */
async function filesOf(world: LogWorld): Promise<unknown> {
  const fs = world.disk.mount(world.time.clockFor('hand'));
  const names = (await fs.stat(path)) === undefined ? [] : await fs.list(path);
  return Promise.all(names.map(async (name) => [name, (await fs.stat(`${path}/${name}`))?.bytes]));
}

describe('the tools for a stopped directory', () => {
  test('verify finds nothing wrong with a sound log, and changes nothing', async () => {
    const world = await stopped();
    const report = await look(world, (directory) => verifyLogs(directory));
    expect(report).toMatchObject({ logs: 1, batches: 60, torn: [], faults: [] });
    await world.start();
    expect(world.directory.recovered).toEqual([]);
  });

  test('verify tells how far it is after each segment', async () => {
    const world = await stopped();
    const told: number[] = [];
    await look(world, (directory) =>
      verifyLogs(directory, { onProgress: ({ batches }) => told.push(batches) }),
    );
    expect(told.length).toBeGreaterThan(1);
    expect(told.at(-1)).toBe(60);
    expect(told).toEqual(told.toSorted((a, b) => a - b));
  });

  test('verify names the file and the byte of a flipped bit', async () => {
    const world = await stopped();
    flipBit(world.disk, `${path}/00000000000000000000.log`, 8 * 300);
    const { faults } = await look(world, (directory) => verifyLogs(directory));
    expect(faults[0]).toMatchObject({ position: 261, reason: 'checksum mismatch' });
  });

  test('verify misses the first segment too', async () => {
    const world = await stopped();
    const disk = world.disk.mount(world.time.clock);
    await world.run(disk.remove(`${path}/00000000000000000000.log`));
    const { faults } = await look(world, (directory) => verifyLogs(directory));
    expect(faults).toMatchObject([{ position: 0, reason: 'the preceding segment is missing' }]);
  });

  test('verify that is ended reports what it has found so far', async () => {
    const world = await stopped();
    flipBit(world.disk, `${path}/00000000000000000000.log`, 8 * 300);
    const stop = new AbortController();
    const choice = { signal: stop.signal, onProgress: () => stop.abort() };
    const report = await look(world, (directory) => verifyLogs(directory, choice));
    expect(report).toMatchObject({ logs: 1, batches: 1, faults: [{ position: 261 }] });
  });

  test('verify tells a log that no record knows', async () => {
    const world = await stopped();
    await world.run(world.stores.mount(world.time.clockFor('hand')).wipe('/data/meta'));
    const { faults } = await look(world, (directory) => verifyLogs(directory));
    expect(faults).toMatchObject([{ log: `${keyOf(0).topicId}-0`, file: undefined }]);
  });

  test('verify tells a record that is unreadable', async () => {
    const world = await stopped();
    await world.spoilRecord();
    const { faults } = await look(world, (directory) => verifyLogs(directory));
    expect(faults).toMatchObject([{ reason: 'the log metadata is corrupt' }]);
  });

  test('verify takes half a batch behind what was stored for a torn tail, not for a fault', async () => {
    const world = await stopped();
    const last = `${path}/${(await world.run(world.disk.mount(world.time.clock).list(path))).at(-1)}`;
    const half = batch({ baseOffset: 60, payload: 200, epoch: 3 }).subarray(0, 100);
    world.disk.replaceContent(last, Buffer.concat([world.disk.file(last).content(), half]));
    const report = await look(world, (directory) => verifyLogs(directory));
    expect(report).toMatchObject({ batches: 60, torn: [`${keyOf(0).topicId}-0`], faults: [] });
  });

  test('a directory in use is refused', async () => {
    const world = new LogWorld();
    await world.start();
    await world.create();
    await expect(look(world, (directory) => verifyLogs(directory))).rejects.toMatchObject({
      code: 'INVALID_CONFIG',
    });
  });

  test('dump shows the batches of a range', async () => {
    const world = await stopped();
    const lines: DumpLine[] = [];
    const request = { key: keyOf(0), from: 10, to: 13, what: 'batches' } as const;
    await look(world, (directory) => dumpLog(directory, request, (line) => lines.push(line)));
    expect(lines.map((line) => line['baseOffset'])).toEqual([10, 11, 12]);
    expect(lines[0]).toMatchObject({ records: 1, leaderEpoch: 0, bytes: 261 });
  });

  test('dump shows the records of a range, however they are compressed', async () => {
    const world = new LogWorld();
    await world.start();
    const builder = new BatchBuilder({ maxBytes: 10_000 });
    for (const value of ['a', 'b', 'c']) builder.append(1, null, value.repeat(1_000));
    const bytes = builder.seal({ ...unsequenced, codec: await loadZstd() });
    stampBatch(bytes, 0, { baseOffset: offset(0), leaderEpoch: leaderEpoch(0) });
    (await world.create()).append([bytes]);
    await world.settle();
    await world.stop();
    const lines: DumpLine[] = [];
    const request = { key: keyOf(0), from: 1, to: 2, what: 'records' } as const;
    await look(world, (directory) => dumpLog(directory, request, (line) => lines.push(line)));
    expect(lines).toMatchObject([{ offset: 1, value: 'b'.repeat(1_000) }]);
  });

  test('after a power loss both tools see what the next start takes from the flush journal', async () => {
    const [logs, batches] = [24, 12];
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 1_000 };
    world.limits = { checkpointMs: 1_000_000 };
    await world.start();
    for (let partition = 0; partition < logs; partition++) await world.create(partition);
    for (let at = 0; at < batches; at++) {
      for (let partition = 0; partition < logs; partition++)
        world.log(partition).append([batch({ baseOffset: at, payload: 200 })]);
      await world.settle(100);
    }
    expect(world.usesJournal).toBe(true);
    world.powerLoss(new SeededRandom(1));
    const before = await world.run(filesOf(world));

    const report = await look(world, (directory) => verifyLogs(directory));
    expect(report).toMatchObject({ logs, batches: logs * batches, torn: [], faults: [] });
    const lines: DumpLine[] = [];
    const request = { key: keyOf(0), from: 0, to: batches, what: 'batches' } as const;
    await look(world, (directory) => dumpLog(directory, request, (line) => lines.push(line)));
    expect(lines).toHaveLength(batches);
    expect(await world.run(filesOf(world))).toEqual(before);
  });
});

test('a dump waits for its reader after each MiB, and goes on where it was', async () => {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 5, 600_000);
  await world.stop();
  const told: unknown[] = [];
  const drain = () => Promise.resolve().then(() => void told.push('read'));
  const request = { key: keyOf(0), from: 0, to: 5, what: 'batches', drain } as const;
  await look(world, (directory) =>
    dumpLog(directory, request, (line) => told.push(line['baseOffset'])),
  );
  expect(told).toEqual([0, 1, 'read', 2, 3, 'read', 4, 'read']);
});
