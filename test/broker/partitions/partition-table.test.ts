import { expect, it } from 'vitest';
import type { ProduceResult } from '../../../broker/replication/core/effects.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { recoveryRevisionJump } from '../../../proto/metadata/quorum-recovery.ts';
import { record } from '../../../proto/metadata/records.ts';
import { replaySnapshot } from '../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch, revision } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { batch } from '../storage/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('a replica whose partition changes before its log is made is hosted once', async () => {
  const { world, table, told: roles } = await tableOfNode2();
  const before = clusterOf(1, 2, 3);
  await world.run(table.start(before));
  const created = after(before, topicWith(state([1, 2, 3])));
  const used = state([1, 2, 3], {
    partitionEpoch: partitionEpoch(2),
    semiSyncMembers: nodes(1, 2, 3),
    semiSyncReplicas: 2,
  });
  table.apply(created);
  table.apply(after(created, record('partitionChanged', { topicId: theTopic, state: used })));
  await world.run(table.settled());
  expect(roles).toEqual(['following']);
  const [driver] = table.replicas();
  expect(driver?.state.metadata?.partitionEpoch).toBe(2);
  table.stop();
});

it('a replica that was moved away and comes back opens a stream that its leader has not seen', async () => {
  const { world, table } = await tableOfNode2();
  const empty = clusterOf(1, 2, 3);
  const created = after(empty, topicWith(state([1, 2])));
  await world.run(table.start(created));
  const [first] = table.replicas();
  expect(first?.state.streams).toBe(1);

  const moved = state([1, 3], { partitionEpoch: partitionEpoch(2) });
  const gone = after(created, record('partitionChanged', { topicId: theTopic, state: moved }));
  table.apply(gone);
  await world.run(table.settled());
  expect([...table.replicas()]).toEqual([]);

  const added = state([1, 3, 2], {
    partitionEpoch: partitionEpoch(3),
    isr: nodes(1, 3),
    adding: nodes(2),
  });
  table.apply(after(gone, record('partitionChanged', { topicId: theTopic, state: added })));
  await world.run(table.settled());
  const [second] = table.replicas();
  expect(second?.state.role.kind).toBe('follower');
  expect(second?.state.streams).toBe(2);
  table.stop();
});

it('a replica that comes, goes and comes again before its first log is made has the last one', async () => {
  const { world, table } = await tableOfNode2();
  const empty = clusterOf(1, 2, 3);
  await world.run(table.start(empty));
  // A broker that was cut off hears of all of this at once.
  let image = after(empty, topicWith(state([1, 2])));
  table.apply(image);
  for (const [epoch, replicas] of [
    [1, 3],
    [1, 2],
    [1, 3],
    [1, 2],
  ].entries()) {
    const moved = state(replicas, { partitionEpoch: partitionEpoch(2 + epoch) });
    image = after(image, record('partitionChanged', { topicId: theTopic, state: moved }));
    table.apply(image);
    await Promise.resolve();
  }
  await world.run(table.settled());
  const [driver] = table.replicas();
  expect(driver?.state.role.kind).toBe('follower');
  expect(driver?.log.checkAppend(100)).toBeUndefined();
  table.stop();
});

it('retention looks at once at a topic whose settings have changed', async () => {
  const { world, table } = await tableOfNode2();
  const created = after(clusterOf(1, 2, 3), topicWith(state([2])));
  await world.run(table.start(created));
  const log = world.directory.get({ topicId: theTopic, partition: partitionNumber(0) });
  log?.append([batch({ baseOffset: 0, timestamp: world.clock.wall() })]);
  await world.settle(1_000);
  log?.setHighWatermark(offset(1));
  expect(log?.logStartOffset).toBe(0);
  const config = new Map([['retention.ms', '1']]);
  table.apply(after(created, record('topicConfigChanged', { topicId: theTopic, config })));
  await world.settle(100);
  expect(log?.logStartOffset).toBe(1);
  table.stop();
});

it('judges the lease by the clock before a write that was queued meanwhile', async () => {
  const { world, table, lease } = await tableOfNode2();
  const empty = clusterOf(1, 2, 3);
  await world.run(table.start(empty));
  table.apply(after(empty, topicWith(state([2]))));
  await world.run(table.settled());
  await world.settle();
  const [driver] = table.replicas();
  const bytes = batch({ baseOffset: 0, payload: 100 });
  const header = readBatchHeader(bytes, 0);
  if (driver === undefined || header.kind !== 'batch') throw new Error('there is a leader');
  const results: ProduceResult[] = [];
  lease.judge = () => {
    lease.judge = () => undefined;
    table.leaseChanged(false);
  };
  const options = { acks: 'none' as const, deadlineMs: 10_000, expectedOffset: undefined };
  driver.produce(bytes, header, options, (result) => results.push(result));
  expect(results).toEqual([{ kind: 'failed', code: 'LEASE_LOST', outcome: 'not-written' }]);
  table.stop();
});

it('a replica that is cut before it is hosted learns what is committed meanwhile', async () => {
  const { world, table, created } = await waitingForRepair();
  const opened = after(created, step('roundOpened', [2, 2]));
  const elected = after(opened, step('partitionElected', [2, 3], 1));
  table.apply(opened);
  await world.settle();
  world.disk.latency = () => 10;
  table.apply(elected);
  await world.settle(5);
  expect([...table.replicas()]).toEqual([]);
  const again = after(elected, step('roundOpened', [3, 4]));
  table.apply(again);
  table.apply(after(again, step('partitionElected', [3, 5], 3)));
  await world.run(table.settled());
  const [driver] = table.replicas();
  expect(driver?.state.metadata).toMatchObject({ leader: 3, leaderEpoch: 3 });
  table.stop();
});

it('a replica that had bad bytes tells so when it is asked who may lead, until it is in sync', async () => {
  const { world, table, created } = await waitingForRepair();
  const opened = after(created, step('roundOpened', [2, 2]));
  const elected = after(opened, step('partitionElected', [2, 3], 1));
  table.apply(opened);
  table.apply(elected);
  await world.run(table.settled());
  const [driver] = table.replicas();
  expect(driver?.state.isSuspect).toBe(true);
  const epochs = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(4) };
  const joined = state([2, 1, 3], { leader: nodeId(1), isr: nodes(1, 3, 2), ...epochs });
  table.apply(after(elected, record('partitionChanged', { topicId: theTopic, state: joined })));
  expect(driver?.state.isSuspect).toBe(false);
  table.stop();
});

it('the log of a replica that waits to be repaired goes with its topic', async () => {
  const { world, table, created } = await waitingForRepair();
  table.apply(after(created, record('topicDeleted', { topicId: theTopic })));
  await world.run(table.settled());
  expect([...world.directory.keys()]).toEqual([]);
  table.stop();
});

it('a topic that is deleted before its logs are made leaves none', async () => {
  const { world, table } = await tableOfNode2();
  const before = clusterOf(1, 2, 3);
  await world.run(table.start(before));
  const created = after(before, topicWith(state([1, 2, 3])));
  table.apply(created);
  table.apply(after(created, record('topicDeleted', { topicId: theTopic })));
  await world.run(table.settled());
  expect([...world.directory.keys()]).toEqual([]);
  table.stop();
});

it('a log that the metadata does not know when the process starts is set aside, and not deleted', async () => {
  const { world, table } = await tableOfNode2();
  const key = { topicId: theTopic, partition: partitionNumber(0) };
  const [log] = await world.run(world.directory.create([key]));
  log?.append([batch({ baseOffset: 0 })]);
  await world.settle();
  await world.run(table.start(clusterOf(1, 2, 3)));
  expect([...world.directory.keys()]).toEqual([]);
  const kept = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
  expect(kept).toEqual([expect.stringContaining(logName(key))]);
  table.stop();
});

it('a log that a recovered quorum has forgotten is set aside, and not deleted', async () => {
  const { world, table } = await tableOfNode2();
  const known = clusterOf(1, 2, 3);
  const created = after(known, topicWith(state([1, 2])));
  await world.run(table.start(created));
  const key = { topicId: theTopic, partition: partitionNumber(0) };
  world.directory.get(key)?.append([batch({ baseOffset: 0 })]);
  await world.settle();
  const survivor = revision(known.revision + recoveryRevisionJump);
  table.apply(replaySnapshot(survivor, snapshotRecords(known)).image);
  await world.run(table.settled());
  await world.settle();
  expect([...table.replicas()]).toEqual([]);
  expect([...world.directory.keys()]).toEqual([]);
  const kept = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
  expect(kept).toEqual([expect.stringContaining(logName(key))]);
  table.stop();
});

it('so is that of a partition which it has forgotten of a topic that it knows', async () => {
  const { world, table } = await tableOfNode2();
  const known = after(clusterOf(1, 2, 3), topicWith(state([2])));
  const key = { topicId: theTopic, partition: partitionNumber(1) };
  const partitions = [state([2], { partition: key.partition })];
  const grown = after(known, record('partitionsAdded', { topicId: theTopic, partitions }));
  await world.run(table.start(grown));
  world.directory.get(key)?.append([batch({ baseOffset: 0, epoch: 1 })]);
  await world.settle();
  const survivor = revision(known.revision + recoveryRevisionJump);
  table.apply(replaySnapshot(survivor, snapshotRecords(known)).image);
  await world.run(table.settled());
  await world.settle();
  expect([...table.replicas()].map(({ partition }) => partition)).toEqual([0]);
  const kept = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
  expect(kept).toEqual([expect.stringContaining(logName(key))]);
  table.stop();
});

/** A step of an election after which the others are in sync. */
function step(
  kind: 'roundOpened' | 'partitionElected',
  epochs: readonly [number, number],
  leader?: 1 | 3,
) {
  return record(kind, {
    topicId: theTopic,
    state: state([2, 1, 3], {
      leader: leader === undefined ? undefined : nodeId(leader),
      isr: nodes(1, 3),
      leaderEpoch: leaderEpoch(epochs[0]),
      partitionEpoch: partitionEpoch(epochs[1]),
      ...(leader === undefined ? { roundPurpose: 'leader-lost' as const } : {}),
    }),
  });
}

/** Node 2 led, and has bad bytes: it is not hosted before another one leads. */
async function waitingForRepair() {
  const made = await tableOfNode2();
  const { world, table } = made;
  const [log] = await world.run(
    world.directory.create([{ topicId: theTopic, partition: partitionNumber(0) }]),
  );
  if (log === undefined) throw new Error('there is a log');
  for (let at = 0; at < 6; at++) log.append([batch({ baseOffset: at, epoch: 1 })]);
  await world.settle();
  await world.run(log.markDamage(offset(4)));
  const created = after(clusterOf(1, 2, 3), topicWith(state([2, 1, 3])));
  await world.run(table.start(created));
  expect([...table.replicas()]).toEqual([]);
  return { ...made, created };
}
