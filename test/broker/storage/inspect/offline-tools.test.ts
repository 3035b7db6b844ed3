import { describe, expect, it } from 'vitest';
import { type DumpLine, dumpLog } from '../../../../broker/storage/inspect/log-dump.ts';
import { verifyLogs } from '../../../../broker/storage/inspect/log-verify.ts';
import { withOfflineDirectory } from '../../../../broker/storage/inspect/offline-directory.ts';
import { logName } from '../../../../broker/storage/log-key.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { BatchBuilder, unsequenced } from '../../../../proto/records/batch-builder.ts';
import { stampBatch } from '../../../../proto/records/batch-header.ts';
import { zstdCodec } from '../../../../proto/records/compression/zstd.ts';
import type { RecordCursor } from '../../../../proto/records/record-cursor.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { flipBit } from '../../../support/runtime/disk-damage.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const path = `/data/logs/${keyOf(0).topicId}-0`;

const file = `/data/logs/${logName(keyOf(0))}/${'0'.repeat(20)}.log`;
const payload = 70_000;

/** A node that wrote 60 batches over several segments and stopped. */
async function stoppedNode(): Promise<LogWorld> {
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

async function inspect<Result>(
  world: LogWorld,
  work: Parameters<typeof withOfflineDirectory<Result>>[2],
): Promise<Result> {
  const { clock } = world.time;
  const ports = { fs: world.disk.mount(clock), stores: world.stores.mount(clock), clock };
  const progress = { isOver: false };
  const inspecting = withOfflineDirectory(ports, '/data', work).finally(() => {
    progress.isOver = true;
  });
  inspecting.catch(() => undefined);
  // The disk runs on virtual time, but codec packages load in real time.
  while (!progress.isOver) {
    await world.settle();
    await new Promise((resolve) => setImmediate(resolve));
  }
  return inspecting;
}

/** Names and sizes of the segments of the first log. */
async function listFiles(world: LogWorld): Promise<unknown> {
  const fs = world.disk.mount(world.time.clockFor('test'));
  const names = (await fs.stat(path)) === undefined ? [] : await fs.list(path);
  return Promise.all(names.map(async (name) => [name, (await fs.stat(`${path}/${name}`))?.bytes]));
}

function verify(world: LogWorld) {
  const { clock } = world.time;
  const ports = { fs: world.disk.mount(clock), stores: world.stores.mount(clock), clock };
  return world.run(withOfflineDirectory(ports, '/data', (directory) => verifyLogs(directory)));
}

async function withFourBatches(): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 4, payload);
  return world;
}

describe('verifyLogs', () => {
  it('finds no problems in an intact log and preserves the clean shutdown', async () => {
    const world = await stoppedNode();
    const report = await inspect(world, (directory) => verifyLogs(directory));
    expect(report).toMatchObject({ logs: 1, batches: 60, torn: [], faults: [] });
    await world.start();
    expect(world.directory.recovered).toEqual([]);
  });

  it('reports progress after each segment', async () => {
    const world = await stoppedNode();
    const events: number[] = [];
    await inspect(world, (directory) =>
      verifyLogs(directory, { onProgress: ({ batches }) => events.push(batches) }),
    );
    expect(events.length).toBeGreaterThan(1);
    expect(events.at(-1)).toBe(60);
    expect(events).toEqual(events.toSorted((a, b) => a - b));
  });

  it('reports the byte position of a corrupt batch', async () => {
    const world = await stoppedNode();
    flipBit(world.disk, `${path}/00000000000000000000.log`, 8 * 300);
    const { faults } = await inspect(world, (directory) => verifyLogs(directory));
    expect(faults[0]).toMatchObject({ position: 261, reason: 'checksum mismatch' });
  });

  it('reports every damaged range of a segment, and counts the batches between them', async () => {
    const world = await withFourBatches();
    await world.stop();
    for (const at of [0, 2]) flipBit(world.disk, file, 8 * (at * payload + 1_000));
    const faults = [{ offsets: '0 to 0' }, { offsets: '2 to 2' }];
    expect(await verify(world)).toMatchObject({ batches: 2, faults });
  });

  it('says so if the damaged records were deleted', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 4, payload);
    log.setHighWatermark(log.logEndOffset);
    await world.run(log.retention.deleteRecords(offset(1)));
    await world.stop();
    for (const at of [0, 2]) flipBit(world.disk, file, 8 * (at * payload + 1_000));
    expect((await verify(world)).faults.map(({ reason }) => reason)).toEqual([
      'checksum mismatch, in records that were deleted',
      'checksum mismatch',
    ]);
  });

  it('reports a missing first segment', async () => {
    const world = await stoppedNode();
    const disk = world.disk.mount(world.time.clock);
    await world.run(disk.remove(`${path}/00000000000000000000.log`));
    const { faults } = await inspect(world, (directory) => verifyLogs(directory));
    expect(faults).toMatchObject([{ position: 0, reason: 'the preceding segment is missing' }]);
  });

  it('returns a partial report when aborted', async () => {
    const world = await stoppedNode();
    flipBit(world.disk, `${path}/00000000000000000000.log`, 8 * 300);
    const stop = new AbortController();
    const options = { signal: stop.signal, onProgress: () => stop.abort() };
    const report = await inspect(world, (directory) => verifyLogs(directory, options));
    expect(report).toMatchObject({ logs: 1, faults: [{ position: 261 }] });
    expect(report.batches).toBeLessThan(20);
  });

  it('reports a log folder without metadata', async () => {
    const world = await stoppedNode();
    await world.run(world.stores.mount(world.time.clockFor('test')).wipe('/data/meta'));
    const { faults } = await inspect(world, (directory) => verifyLogs(directory));
    expect(faults).toMatchObject([{ log: `${keyOf(0).topicId}-0`, file: undefined }]);
  });

  it('reports corrupt metadata', async () => {
    const world = await stoppedNode();
    await world.corruptMetadata();
    const { faults } = await inspect(world, (directory) => verifyLogs(directory));
    expect(faults).toMatchObject([{ reason: 'the log metadata is corrupt' }]);
  });

  it('reports a partial batch past the stored end offset as a torn tail, not a problem', async () => {
    const world = await stoppedNode();
    const last = `${path}/${(await world.run(world.disk.mount(world.time.clock).list(path))).at(-1)}`;
    const half = batch({ baseOffset: 60, payload: 200, epoch: 3 }).subarray(0, 100);
    world.disk.replaceContent(last, Buffer.concat([world.disk.file(last).content(), half]));
    const report = await inspect(world, (directory) => verifyLogs(directory));
    expect(report).toMatchObject({ batches: 60, torn: [`${keyOf(0).topicId}-0`], faults: [] });
  });

  it.each([
    [1, 'damaged', 1, { end: 4, damagedAt: 1 }],
    [3, 'torn', 0, { end: 3, damagedAt: undefined }],
  ])(
    'agrees with recovery that corruption in batch %i of four is %s',
    async (at, _, faults, recovered) => {
      const world = await withFourBatches();
      world.kill();
      flipBit(world.disk, file, 8 * (at * payload + 1_000));
      expect((await verify(world)).faults).toHaveLength(faults);
      await world.start();
      const {
        logEndOffset,
        integrity: { damage },
      } = world.log();
      expect({ end: logEndOffset, damagedAt: damage?.at }).toEqual(recovered);
    },
  );

  it('reports a damaged journal for every active log, as recovery does', async () => {
    const world = new LogWorld();
    await world.start();
    const logs = [];
    for (let partition = 0; partition < 24; partition++) logs.push(await world.create(partition));
    for (let baseOffset = 0; baseOffset < 12; baseOffset++) {
      for (const log of logs) log.append([batch({ baseOffset, payload: 200 })]);
      await world.settle(100);
    }
    world.powerLoss(new SeededRandom(1), 'drop');
    flipBit(world.disk, '/data/journal/0000.journal', 800);
    expect((await verify(world)).faults).toHaveLength(24);
    await world.start();
    expect(world.directory.recovered).toMatchObject(logs.map(() => ({ verdict: 'damaged' })));
  });

  it('does not report index entries that lie past a corrupt batch', async () => {
    const world = await withFourBatches();
    await world.stop();
    flipBit(world.disk, file, 8_000);
    const { faults } = await verify(world);
    expect(faults[0]).toMatchObject({ file, position: 0 });
    expect(faults.map(({ reason }) => reason).join()).not.toContain('index');
  });
});

describe('dumpLog', () => {
  const recordLine = (record: RecordCursor) => ({
    offset: record.offset,
    value: record.value()?.toString(),
  });

  it('names a damaged range and goes on after it, but ignores damage outside the offsets asked for', async () => {
    const world = await stoppedNode();
    flipBit(world.disk, file, 8 * 400);
    const dump = async (from: number, to: number) => {
      const lines: unknown[] = [];
      const onLine = (line: DumpLine) => lines.push(line['baseOffset'] ?? line['offsets']);
      await inspect(world, (directory) => dumpLog(directory, { folder: path, from, to }, onLine));
      return lines;
    };
    expect(await dump(0, 4)).toEqual([0, '1 to 1', 2, 3]);
    expect([await dump(0, 1), await dump(2, 4)]).toEqual([[0], [2, 3]]);
  });

  it('lists the batches in an offset range', async () => {
    const world = await stoppedNode();
    const lines: DumpLine[] = [];
    const request = { folder: path, from: 10, to: 13 } as const;
    await inspect(world, (directory) => dumpLog(directory, request, (line) => lines.push(line)));
    expect(lines.map((line) => line['baseOffset'])).toEqual([10, 11, 12]);
    expect(lines[0]).toMatchObject({ records: 1, leaderEpoch: 0, bytes: 261 });
  });

  it('lists the records in an offset range of a compressed batch', async () => {
    const world = new LogWorld();
    await world.start();
    const builder = new BatchBuilder({ maxBytes: 10_000 });
    for (const value of ['a', 'b', 'c']) builder.append(1, null, value.repeat(1_000));
    const bytes = builder.seal({ ...unsequenced, codec: zstdCodec });
    stampBatch(bytes, 0, { baseOffset: offset(0), leaderEpoch: leaderEpoch(0) });
    (await world.create()).append([bytes]);
    await world.settle();
    await world.stop();
    const lines: DumpLine[] = [];
    const request = { folder: path, from: 1, to: 2, recordLine };
    await inspect(world, (directory) => dumpLog(directory, request, (line) => lines.push(line)));
    expect(lines).toMatchObject([{ offset: 1, value: 'b'.repeat(1_000) }]);
  });

  it('waits for the output to drain after each MiB', async () => {
    const world = new LogWorld();
    await world.start();
    await world.appendSingly(await world.create(), 5, 600_000);
    await world.stop();
    const events: unknown[] = [];
    const drain = () => Promise.resolve().then(() => void events.push('read'));
    const request = { folder: path, from: 0, to: 5, drain } as const;
    await inspect(world, (directory) =>
      dumpLog(directory, request, (line) => events.push(line['baseOffset'])),
    );
    expect(events).toEqual([0, 1, 'read', 2, 3, 'read', 4, 'read']);
  });
});

describe('withOfflineDirectory', () => {
  it('rejects the directory of a running node', async () => {
    const world = new LogWorld();
    await world.start();
    await world.create();
    await expect(inspect(world, (directory) => verifyLogs(directory))).rejects.toMatchObject({
      code: 'INVALID_CONFIG',
    });
  });

  it('releases the lock when a store fails to open', async () => {
    const world = new LogWorld();
    await world.start();
    await world.create();
    await world.stop();
    const { clock } = world.time;
    const fail = () => Promise.reject(new Error('unreadable store'));
    const ports = { fs: world.disk.mount(clock), stores: { open: fail, wipe: fail }, clock };
    const opening = withOfflineDirectory(ports, '/data', (directory) => verifyLogs(directory));
    await expect(world.run(opening)).rejects.toThrow('unreadable store');
    expect(await world.run(ports.fs.lock('/data/lock'))).toBeDefined();
  });

  it('shows journaled batches after a power loss without modifying the files', async () => {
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
    const before = await world.run(listFiles(world));

    const report = await inspect(world, (directory) => verifyLogs(directory));
    expect(report).toMatchObject({ logs, batches: logs * batches, torn: [], faults: [] });
    const lines: DumpLine[] = [];
    const request = { folder: path, from: 0, to: batches } as const;
    await inspect(world, (directory) => dumpLog(directory, request, (line) => lines.push(line)));
    expect(lines).toHaveLength(batches);
    expect(await world.run(listFiles(world))).toEqual(before);
  });
});
