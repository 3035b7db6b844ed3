/** Work in the background on many logs, one of which cannot be worked on. */
import { expect, it } from 'vitest';
import { openReplica } from '../../../broker/partitions/open-replica.ts';
import { LogMaintenance } from '../../../broker/replication/log-maintenance.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { ReplicaNode } from '../../../broker/replication/replica-node.ts';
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
import { metadata, nodes } from '../replication/core/builders.ts';
import { batch } from '../storage/batches.ts';
import { decodeBatches, keyedBatch } from '../storage/cleaner/keyed-batches.ts';
import { keyOf, LogWorld } from '../storage/log-world.ts';

interface Maintained {
  readonly maintenance: LogMaintenance;
  readonly drivers: readonly PartitionDriver[];
  readonly lines: LogLine[];
  readonly damages: FoundDamage[];
}

/** Two logs of ten records, each in a segment of its own or with one other, and all committed. */
async function maintained(
  world: LogWorld,
  recordAt = (at: number) => batch({ baseOffset: at, payload: 300 }),
): Promise<Maintained> {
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
    reassignments: { bytesPerSecond: 0, isAdded: () => false },
  });
  const node: ReplicaNode = {
    ...{ clock, streams, troubled: new Set() },
    controller: { propose() {}, answerPromise() {}, resign() {}, handOverReady() {} },
    ...{ record() {}, wantTicks() {}, checkLease() {}, logFailed() {} },
    fail(error) {
      throw error;
    },
  };
  const host = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1), node, rules: undefined };
  const drivers = [0, 1].map((at) => {
    const partition = { ...state([1, 2, 3]), partition: partitionNumber(at) };
    const past = { streams: 0, forfeitedEpoch: undefined };
    return openReplica({ ...host, isLeaseHeld: () => true }, world.log(at), partition, past);
  });
  const lines: LogLine[] = [];
  const damages: FoundDamage[] = [];
  const maintenance = new LogMaintenance({
    ...{ logs, clock, logger: recordingLogger(lines) },
    hosted: { replicas: () => drivers, find: (_topicId, partition) => drivers[partition] },
    troubled: node.troubled,
    onDamage: (_driver, damage) => void damages.push(damage),
    onRoom() {},
  });
  return { maintenance, drivers, lines, damages };
}

it('retention goes on with the other logs where one cannot be read', async () => {
  const world = new LogWorld();
  world.limits = { retentionCheckMs: 1_000, checkpointMs: 100, scrubBytesPerSecond: 0 };
  world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
  const { maintenance } = await maintained(world);
  world.disk.faults.add(allOf(onOperation('list', 'open'), onPath(/-0(\/|$)/)), failWith('EMFILE'));
  maintenance.start();
  await world.settle(3_000);
  maintenance.stop();
  expect(world.log(0).logStartOffset).toBe(0);
  expect(world.log(1).logStartOffset).toBeGreaterThan(5);
});

it('a full disk is told once, retention looks at all logs, and room is told', async () => {
  const reserveBytes = 1_000_000;
  const world = new LogWorld();
  world.limits = { reserveBytes, scrubBytesPerSecond: 0 };
  world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
  const { maintenance, drivers, lines } = await maintained(world);
  // A full disk has stopped this one: only retention can make room for it.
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
  expect(maintenance.space.isOutOfSpace).toBe(true);
  for (const at of [0, 1]) expect(world.log(at).logStartOffset).toBeGreaterThan(5);

  world.disk.capacityBytes = 2 ** 40;
  await world.settle(5_000);
  maintenance.stop();
  expect(lines.filter(({ event }) => event.startsWith('disk')).at(-1)?.event).toBe('disk-has-room');
  expect(maintenance.space.isOutOfSpace).toBe(false);
});

it('a full disk is told though nobody writes, and once while its room wavers at the brink', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, scrubBytesPerSecond: 0 };
  const { maintenance, lines } = await maintained(world);
  maintenance.start();
  for (const room of [1e6, 1.1e6, 1e6, 1.1e6, 3e6]) {
    world.disk.capacityBytes = world.disk.usedBytes + room;
    await world.settle(5_000);
  }
  maintenance.stop();
  expect(lines.filter(({ event }) => event.startsWith('disk'))).toMatchObject([
    { event: 'disk-full' },
    { event: 'disk-has-room' },
  ]);
});

it('retention goes on looking for as long as a disk is full', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, scrubBytesPerSecond: 0 };
  world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
  const { maintenance } = await maintained(world);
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

it('retention that fails on a full disk is tried again soon, and told only at its usual pace', async () => {
  const world = new LogWorld();
  world.limits = { retentionCheckMs: 30_000, reserveBytes: 0, scrubBytesPerSecond: 0 };
  world.config = { ...world.config, segmentBytes: 500, retentionBytes: 600 };
  const { maintenance, lines } = await maintained(world);
  // As on a file system that copies on write.
  const fault = world.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
  world.disk.capacityBytes = world.disk.usedBytes + 500_000;
  maintenance.start();
  const told = () => lines.filter(({ event }) => event === 'log-maintenance-failed');
  await world.settle(28_000);
  expect(told()).toMatchObject([{ fields: { partition: 0 } }, { fields: { partition: 1 } }]);
  await world.settle(5_000);
  expect(told()).toHaveLength(4);
  expect((await world.files()).length).toBeGreaterThan(5);
  fault.remove();
  await world.settle(6_000);
  maintenance.stop();
  expect((await world.files()).length).toBeLessThan(5);
});

it('a disk without inodes is told as full while files are wanted, and other logs go on', async () => {
  const world = new LogWorld();
  const { maintenance, lines } = await maintained(world);
  const fresh = await world.create(2);
  world.disk.faults.add(onOperation('make-directory'), failWith('ENOSPC'));
  world.disk.faults.add(onOperation('free-bytes'), slowBy(100));
  maintenance.start();
  const refusals = [];
  for (let tries = 0; tries < 5; tries++) {
    fresh.append([batch({ baseOffset: 0 })]);
    await world.settle();
    refusals.push(world.log(0).checkAppend(1));
    await world.settle(5_000);
  }
  expect(refusals.slice(1)).not.toContain('DISK_FULL');
  const told = () => lines.filter(({ event }) => event.startsWith('disk'));
  expect(told()).toMatchObject([{ event: 'disk-full' }]);
  expect(maintenance.space.isFullDespiteFreeBytes).toBe(true);
  await world.settle(15_000);
  maintenance.stop();
  expect(told().at(-1)?.event).toBe('disk-has-room');
});

it.each([
  ['a sealed segment', 0, 1],
  ['the segment that is still written to', -1, 9],
])('bad bytes that a reader meets in %s are looked at soon, and once', async (_, file, at) => {
  const world = new LogWorld();
  world.limits = { scrubBytesPerSecond: 1, tailCacheBytes: 0 };
  world.config = { ...world.config, segmentBytes: 1_500 };
  const { maintenance, drivers, damages } = await maintained(world);
  const name = (await world.files()).at(file);
  flipBit(world.disk, `/data/logs/${keyOf(0).topicId}-0/${name}`, 8 * 500);
  maintenance.start();
  for (let attempt = 0; attempt < 3; attempt++) {
    const range = { maxBytes: 1_000, below: offset(10) };
    const reading = Promise.resolve(drivers[0]?.log.borrow(offset(at), range));
    await expect(world.run(reading)).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
    await world.settle(6_000);
    expect(damages).toMatchObject([{ at, reason: 'checksum mismatch' }]);
  }
  maintenance.stop();
});

it('so is a segment that a reader misses in a log that is open', async () => {
  const world = new LogWorld();
  world.limits = { scrubBytesPerSecond: 1, tailCacheBytes: 0 };
  world.config = { ...world.config, segmentBytes: 1_500 };
  const { maintenance, drivers, damages } = await maintained(world);
  const read = (at: number) =>
    world.run(
      Promise.resolve(drivers[0]?.log.borrow(offset(at), { maxBytes: 1, below: offset(10) })),
    );
  await read(0);
  const name = (await world.files())[1] ?? '';
  await world.run(world.disk.mount(world.clock).remove(`/data/logs/${keyOf(0).topicId}-0/${name}`));
  maintenance.start();
  const at = Number.parseInt(name, 10);
  await expect(read(at)).rejects.toThrow();
  await world.settle(6_000);
  maintenance.stop();
  expect(damages).toMatchObject([{ at, reason: 'unexpected end of file' }]);
});

it('so are bad bytes that hold up a compaction, which is not told as done', async () => {
  const world = new LogWorld();
  world.limits = { compactionCheckMs: 1_000, scrubBytesPerSecond: 0, reserveBytes: 0 };
  const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1_000 };
  world.config = { ...world.config, segmentBytes: 500, retentionMs: -1, compaction };
  const { maintenance, lines, damages } = await maintained(world, (at) =>
    keyedBatch({ baseOffset: at }, [{ key: 'k', value: 'v'.repeat(300) }]),
  );
  const path = `/data/logs/${keyOf(0).topicId}-0/${(await world.files())[2]}`;
  flipBit(world.disk, path, 8 * 200);
  maintenance.start();
  await world.settle(12_000);
  maintenance.stop();
  expect(damages).toMatchObject([{ at: 2, path }]);
  const told = lines.filter(({ fields }) => fields?.['partition'] === 0).map(({ event }) => event);
  expect(new Set(told)).toEqual(new Set(['compaction-held-up']));
});

it('the mark of a deleted key stays as long as a replica is away that may have the key', async () => {
  const world = new LogWorld();
  world.limits = { compactionCheckMs: 1_000, scrubBytesPerSecond: 0, reserveBytes: 0 };
  const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1_000 };
  world.config = { ...world.config, segmentBytes: 500, retentionMs: -1, compaction };
  const recordAt = (at: number): Buffer =>
    keyedBatch({ baseOffset: at }, [{ key: `k${at}`, value: at === 0 ? null : 'v'.repeat(200) }]);
  const { maintenance, drivers } = await maintained(world, recordAt);
  const log = world.log(0);
  /** What is left of the mark once more has come, and was compacted. */
  const marksWith = async (isr: readonly number[], epoch: number): Promise<number> => {
    const facts = { isr: nodes(...isr), partitionEpoch: partitionEpoch(epoch) };
    drivers[0]?.step({ kind: 'metadata', metadata: metadata(facts) });
    for (let more = 0; more < 5; more++) {
      log.append([recordAt(log.logEndOffset)]);
      await world.settle();
    }
    log.setHighWatermark(log.logEndOffset);
    await world.settle(5_000);
    const request = { from: offset(0), maxBytes: 1, upTo: log.logEndOffset };
    const { buffers } = await world.run(Promise.resolve(log.read(request)));
    const records = buffers.flatMap(decodeBatches).flatMap((one) => one.records);
    return records.filter(({ key, value }) => key === 'k0' && value === null).length;
  };
  maintenance.start();
  expect(await marksWith([1, 2], 1)).toBe(1);
  expect(await marksWith([1, 2], 2)).toBe(1);
  expect(await marksWith([1, 2, 3], 3)).toBe(0);
  maintenance.stop();
  expect(maintenance.counts.compactions).toBeGreaterThan(2);
});
