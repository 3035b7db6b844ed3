import { describe, expect, it } from 'vitest';
import { LogMaintenance } from '../../../broker/replication/log-maintenance.ts';
import { PartitionDriver, type ReplicaNode } from '../../../broker/replication/partition-driver.ts';
import { ReplicationStreams } from '../../../broker/replication/replication-streams.ts';
import type { FoundDamage } from '../../../broker/storage/cleaner/log-scrubber.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { state } from '../../proto/metadata/metadata-builders.ts';
import { noPeers } from '../../support/no-peers.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { allOf, failWith, onOperation, onPath, slowBy } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { decodeBatches, keyedBatch } from '../storage/cleaner/keyed-batches.ts';
import { keyOf, LogWorld } from '../storage/log-world.ts';
import { metadata, nodes } from './core/builders.ts';

interface Fixture {
  readonly maintenance: LogMaintenance;
  readonly drivers: readonly PartitionDriver[];
  readonly lines: LogLine[];
  readonly damages: FoundDamage[];
}

/** Two logs of ten records, each in a segment of its own or with one other, and all committed. */
async function setup(
  world: LogWorld,
  recordAt = (at: number) => batch({ baseOffset: at, payload: 300 }),
): Promise<Fixture> {
  await world.start();
  for (const partition of [0, 1]) {
    const log = await world.create(partition);
    for (let at = 0; at < 10; at++) log.append([recordAt(at)]);
    await world.settle();
    log.setHighWatermark(offset(10));
  }
  await world.stop();
  const logs = await world.start();
  const { clock } = world;
  const streams = new ReplicationStreams({
    endpoint: noPeers,
    clock,
    logger: silentLogger,
    lookup: () => undefined,
    addressOf: () => undefined,
    reassignments: { bytesPerSecond: 0, isThrottled: () => false },
  });
  const node: ReplicaNode = {
    clock,
    streams,
    controller: {
      propose() {},
      sendElectionReport() {},
      resign() {},
      transferReady() {},
      reportVerified() {},
    },
    ...{ record() {}, requestTimer() {}, checkLease() {}, logFailed() {} },
    fail(error) {
      throw error;
    },
  };
  const host = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1), node };
  const drivers = [0, 1].map((at): PartitionDriver => {
    const partition = { ...state([1, 2, 3]), partition: partitionNumber(at) };
    const inherited = { streams: 0, forfeitedEpoch: undefined };
    return new PartitionDriver(
      { ...host, isLeaseHeld: () => true },
      world.log(at),
      partition,
      inherited,
      (driver) => maintenance.markUnhealthy(driver),
    );
  });
  const lines: LogLine[] = [];
  const damages: FoundDamage[] = [];
  const maintenance = new LogMaintenance({
    ...{ logs, clock, logger: recordingLogger(lines) },
    topicName: () => 'orders',
    hosted: { replicas: () => drivers, find: (_topicId, partition) => drivers[partition] },
    onDamage: (_driver, damage) => void damages.push(damage),
    onRecoverable() {},
  });
  return { maintenance, drivers, lines, damages };
}

describe('LogMaintenance', () => {
  it('applies retention to the other logs when one cannot be read', async () => {
    const world = new LogWorld();
    world.limits = { retentionCheckMs: 1_000, checkpointMs: 100, scrubBytesPerSecond: 0 };
    world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
    const { maintenance } = await setup(world);
    world.disk.faults.add(
      allOf(onOperation('list', 'open'), onPath(/-0(\/|$)/)),
      failWith('EMFILE'),
    );
    maintenance.start();
    await world.settle(3_000);
    maintenance.stop();
    expect(world.log(0).logStartOffset).toBe(0);
    expect(world.log(1).logStartOffset).toBeGreaterThan(5);
  });

  it('logs once when the disk fills up and again when it has space', async () => {
    const reserveBytes = 1_000_000;
    const world = new LogWorld();
    world.limits = { reserveBytes, scrubBytesPerSecond: 0 };
    world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
    const { maintenance, drivers, lines } = await setup(world);
    // This replica was stopped by the full disk, and only retention can free space for it.
    drivers[1]?.step({ kind: 'log-failed' });
    maintenance.start();
    world.disk.capacityBytes = world.disk.usedBytes + reserveBytes;
    await world.settle(5_000);
    const log = world.log(0);
    for (let at = 0; at < 5; at++) {
      log.append([batch({ baseOffset: 10, payload: 50_000 })]);
      await world.settle(1_000);
    }
    expect(lines.filter(({ event }) => event.startsWith('disk'))).toMatchObject([
      { event: 'disk-full', fields: { reserveBytes } },
    ]);
    expect(world.directory.space.isOutOfSpace).toBe(true);
    for (const at of [0, 1]) expect(world.log(at).logStartOffset).toBeGreaterThan(5);

    world.disk.capacityBytes = 2 ** 40;
    await world.settle(5_000);
    maintenance.stop();
    expect(lines.filter(({ event }) => event.startsWith('disk')).at(-1)?.event).toBe(
      'disk-space-available',
    );
    expect(world.directory.space.isOutOfSpace).toBe(false);
  });

  it('logs a full disk only once while free space hovers around the limit', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, scrubBytesPerSecond: 0 };
    const { maintenance, lines } = await setup(world);
    maintenance.start();
    for (const freeBytes of [1e6, 1.1e6, 1e6, 1.1e6, 3e6]) {
      world.disk.capacityBytes = world.disk.usedBytes + freeBytes;
      await world.settle(5_000);
    }
    maintenance.stop();
    expect(lines.filter(({ event }) => event.startsWith('disk'))).toMatchObject([
      { event: 'disk-full' },
      { event: 'disk-space-available' },
    ]);
  });

  it('keeps applying retention while the disk is full', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, scrubBytesPerSecond: 0 };
    world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
    const { maintenance } = await setup(world);
    maintenance.start();
    world.disk.capacityBytes = world.disk.usedBytes + 500_000;
    await world.settle(4_000);
    const log = world.log(0);
    expect(log.logStartOffset).toBeGreaterThan(5);
    for (let at = 10; at < 20; at++) log.append([batch({ baseOffset: at, payload: 300 })]);
    await world.settle();
    log.setHighWatermark(offset(20));
    await world.settle(6_000);
    maintenance.stop();
    expect(log.logStartOffset).toBeGreaterThan(15);
  });

  it('retries failed retention quickly on a full disk, but logs it only at the regular interval', async () => {
    const world = new LogWorld();
    world.limits = { retentionCheckMs: 30_000, reserveBytes: 0, scrubBytesPerSecond: 0 };
    world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
    const { maintenance, lines } = await setup(world);
    // Deleting can need space on a copy-on-write file system.
    const fault = world.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
    world.disk.capacityBytes = world.disk.usedBytes + 500_000;
    maintenance.start();
    const logged = () => lines.filter(({ event }) => event === 'log-maintenance-failed');
    await world.settle(28_000);
    expect(logged()).toMatchObject([{ fields: { partition: 0 } }, { fields: { partition: 1 } }]);
    await world.settle(5_000);
    expect(logged()).toHaveLength(4);
    expect((await world.files()).length).toBeGreaterThan(5);
    fault.remove();
    await world.settle(6_000);
    maintenance.stop();
    expect((await world.files()).length).toBeLessThan(5);
  });

  it('reports exhausted inodes as a full disk while existing logs keep accepting writes', async () => {
    const world = new LogWorld();
    const { maintenance, lines } = await setup(world);
    const fresh = await world.create(2);
    world.disk.faults.add(onOperation('make-directory'), failWith('ENOSPC'));
    world.disk.faults.add(onOperation('free-bytes'), slowBy(100));
    maintenance.start();
    const rejections = [];
    for (let tries = 0; tries < 5; tries++) {
      fresh.append([batch({ baseOffset: 0 })]);
      await world.settle();
      rejections.push(world.log(0).capacity.checkAppend(1));
      await world.settle(5_000);
    }
    expect(rejections.slice(1)).not.toContain('DISK_FULL');
    const logged = () => lines.filter(({ event }) => event.startsWith('disk'));
    expect(logged()).toMatchObject([{ event: 'disk-full' }]);
    expect(world.directory.space.isFullDespiteFreeBytes).toBe(true);
    await world.settle(15_000);
    maintenance.stop();
    expect(logged().at(-1)?.event).toBe('disk-space-available');
  });

  it.each([
    ['a sealed segment', 0, 1],
    ['the active segment', -1, 9],
  ])('verifies %s promptly and only once after a read hits corruption', async (_, file, at) => {
    const world = new LogWorld();
    world.limits = { scrubBytesPerSecond: 1, tailCacheBytes: 0 };
    world.config = { ...world.config, segmentBytes: 1_500 };
    const { maintenance, drivers, damages } = await setup(world);
    const name = (await world.files()).at(file);
    flipBit(world.disk, `/data/logs/${keyOf(0).topicId}-0/${name}`, 8 * 500);
    maintenance.start();
    for (let attempt = 0; attempt < 3; attempt++) {
      const range = { maxBytes: 1_000, upTo: offset(10) };
      const reading = Promise.resolve(drivers[0]?.reader.read({ ...range, from: offset(at) }));
      await expect(world.run(reading)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
      await world.settle(6_000);
      expect(damages).toMatchObject([{ at, reason: 'checksum mismatch' }]);
    }
    maintenance.stop();
  });

  it('verifies the log promptly after a read finds a segment file missing', async () => {
    const world = new LogWorld();
    world.limits = { scrubBytesPerSecond: 1, tailCacheBytes: 0 };
    world.config = { ...world.config, segmentBytes: 1_500 };
    const { maintenance, drivers, damages } = await setup(world);
    const read = (at: number) =>
      world.run(
        Promise.resolve(
          drivers[0]?.reader.read({ from: offset(at), maxBytes: 1, upTo: offset(10) }),
        ),
      );
    await read(0);
    const name = (await world.files())[1] ?? '';
    await world.run(
      world.disk.mount(world.clock).remove(`/data/logs/${keyOf(0).topicId}-0/${name}`),
    );
    maintenance.start();
    const at = Number.parseInt(name, 10);
    await expect(read(at)).rejects.toThrow();
    await world.settle(6_000);
    maintenance.stop();
    expect(damages).toMatchObject([{ at, reason: 'unexpected end of file' }]);
  });

  it('verifies the log promptly after compaction hits corruption', async () => {
    const world = new LogWorld();
    world.limits = { compactionCheckMs: 1_000, scrubBytesPerSecond: 0, reserveBytes: 0 };
    const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1_000 };
    world.config = { ...world.config, segmentBytes: 500, retentionMs: -1, compaction };
    const { maintenance, lines, damages } = await setup(world, (at) =>
      keyedBatch({ baseOffset: at }, [{ key: 'k', value: 'v'.repeat(300) }]),
    );
    const path = `/data/logs/${keyOf(0).topicId}-0/${(await world.files())[2]}`;
    flipBit(world.disk, path, 8 * 200);
    maintenance.start();
    await world.settle(12_000);
    maintenance.stop();
    expect(damages).toMatchObject([{ at: 2, path }]);
    const logged = lines
      .filter(({ fields }) => fields?.['partition'] === 0)
      .map(({ event }) => event);
    expect(logged).toEqual(['compaction-blocked']);
    for (const { fields } of lines) expect(fields).toMatchObject({ topic: 'orders' });
    expect(maintenance.compaction.backlog()).toMatchObject([{ isBlocked: true }]);
  });

  it('keeps a tombstone while any replica is out of sync', async () => {
    const world = new LogWorld();
    world.limits = { compactionCheckMs: 1_000, scrubBytesPerSecond: 0, reserveBytes: 0 };
    const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1_000 };
    world.config = { ...world.config, segmentBytes: 500, retentionMs: -1, compaction };
    const recordAt = (at: number): Buffer =>
      keyedBatch({ baseOffset: at }, [{ key: `k${at}`, value: at === 0 ? null : 'v'.repeat(200) }]);
    const { maintenance, drivers } = await setup(world, recordAt);
    const log = world.log(0);
    /** Appends more records, lets compaction run, and counts the remaining tombstones. */
    const tombstonesWith = async (isr: readonly number[], epoch: number): Promise<number> => {
      const details = { isr: nodes(...isr), partitionEpoch: partitionEpoch(epoch) };
      drivers[0]?.step({ kind: 'metadata', metadata: metadata(details) });
      for (let more = 0; more < 5; more++) {
        log.append([recordAt(log.logEndOffset)]);
        await world.settle();
      }
      log.setHighWatermark(log.logEndOffset);
      await world.settle(5_000);
      const request = { from: offset(0), maxBytes: 1, upTo: log.logEndOffset };
      const { buffers } = await world.run(Promise.resolve(log.read(request)));
      const records = buffers.flatMap(decodeBatches).flatMap((item) => item.records);
      return records.filter(({ key, value }) => key === 'k0' && value === null).length;
    };
    maintenance.start();
    expect(await tombstonesWith([1, 2], 1)).toBe(1);
    expect(await tombstonesWith([1, 2], 2)).toBe(1);
    expect(await tombstonesWith([1, 2, 3], 3)).toBe(0);
    maintenance.stop();
    expect(maintenance.compaction.counts.passes).toBeGreaterThan(2);
  });
});

describe('compaction of several logs', () => {
  /** Each batch has `keys` keys of its own. The rate limit makes a log above 8,000 bytes large. */
  async function setupWithKeys(keys: number) {
    const world = new LogWorld();
    const limits = { compactionBytesPerSecond: 1_000, maxCompactionMapBytes: 4_000 };
    world.limits = { ...limits, compactionCheckMs: 1_000, scrubBytesPerSecond: 0, reserveBytes: 0 };
    const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1_000 };
    world.config = { ...world.config, segmentBytes: 300, retentionMs: -1, compaction };
    const fixture = await setup(world, (at) =>
      keyedBatch({ baseOffset: at }, [{ key: 'k', value: 'v' }]),
    );
    const grow = async (partition: number): Promise<void> => {
      const log = world.log(partition);
      for (let count = 0; count < 10; count++) {
        const baseOffset = log.logEndOffset;
        const value = 'v'.repeat(3_000 / keys);
        const records = Array.from({ length: keys }, (_, at) => ({
          key: `${baseOffset + at}`,
          value,
        }));
        log.append([keyedBatch({ baseOffset }, records)]);
        await world.settle();
      }
      log.setHighWatermark(log.logEndOffset);
    };
    const passes = () =>
      fixture.lines.map(({ fields }) => [fields?.['partition'], fields?.['outcome']]);
    return { world, maintenance: fixture.maintenance, grow, passes };
  }

  it('compacts a small log during the pass of a large one, and reports the backlog', async () => {
    const { world, maintenance, grow, passes } = await setupWithKeys(1);
    await grow(0);
    maintenance.start();
    await world.settle(45_000);
    expect(passes()).toEqual([[1, 'done']]);
    const [large, ...others] = maintenance.compaction.backlog();
    expect([large?.dirtyBytes, others]).toEqual([world.log(0).files.bytes, []]);
    expect(large?.delayMs).toBeGreaterThan(40_000);
    await world.settle(60_000);
    expect(maintenance.compaction.backlog()).toEqual([]);
    maintenance.stop();
  });

  it('alternates between large logs that each need several passes', async () => {
    const { world, maintenance, grow, passes } = await setupWithKeys(30);
    await grow(0);
    await grow(1);
    maintenance.start();
    await world.settle(300_000);
    maintenance.stop();
    expect(passes()).toEqual([
      [0, 'partial'],
      [1, 'partial'],
      [0, 'done'],
      [1, 'done'],
    ]);
  });
});
