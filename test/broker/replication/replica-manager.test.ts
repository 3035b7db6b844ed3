import { describe, expect, it } from 'vitest';
import type { ProduceResult } from '../../../broker/replication/core/effects.ts';
import { decideRead } from '../../../broker/replication/core/reading.ts';
import { maxConcurrentLoads } from '../../../broker/storage/log-context.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { recoveryRevisionJump } from '../../../proto/metadata/quorum-recovery.ts';
import { record } from '../../../proto/metadata/records.ts';
import { replaySnapshot } from '../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch, revision } from '../../../proto/model/offset.ts';
import { allBrokers } from '../../../proto/model/settings/broker-settings.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../proto/metadata/metadata-builders.ts';
import { allOf, failWith, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { created, electedWith, opened } from './support/election-images.ts';
import { createManager } from './support/manager-fixture.ts';

/** An election record with nodes 1 and 3 in the ISR. */
function electionRecord(
  kind: 'electionStarted' | 'partitionElected',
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
      ...(leader === undefined ? { electionCause: 'leader-lost' as const } : {}),
    }),
  });
}

/** Node 2 was the leader and has a corrupt log, so its replica is not opened. */
async function waitingForRepair() {
  const fixture = await createManager();
  const { world, manager } = fixture;
  const [log] = await world.run(
    world.directory.create([{ topicId: theTopic, partition: partitionNumber(0) }]),
  );
  if (log === undefined) throw new Error('expected a log');
  for (let at = 0; at < 6; at++) log.append([batch({ baseOffset: at, epoch: 1 })]);
  await world.settle();
  await world.run(log.integrity.markDamage(offset(4)));
  const created = after(clusterOf(1, 2, 3), topicWith(state([2, 1, 3])));
  await world.run(manager.start(created));
  expect([...manager.replicas()]).toEqual([]);
  return { ...fixture, created };
}

describe('ReplicaManager', () => {
  it('opens a replica once when its partition changes before the log is created', async () => {
    const { world, manager, emitted: roles } = await createManager();
    const before = clusterOf(1, 2, 3);
    await world.run(manager.start(before));
    const created = after(before, topicWith(state([1, 2, 3])));
    const used = state([1, 2, 3], {
      partitionEpoch: partitionEpoch(2),
      semiSyncMembers: nodes(1, 2, 3),
      semiSyncReplicas: 2,
    });
    manager.apply(created);
    manager.apply(after(created, record('partitionChanged', { topicId: theTopic, state: used })));
    await world.run(manager.settled());
    expect(roles).toEqual(['following']);
    const [driver] = manager.replicas();
    expect(driver?.state.metadata?.partitionEpoch).toBe(2);
    manager.stop();
  });

  it('does not reuse replication stream IDs when a replica is reassigned away and back', async () => {
    const { world, manager } = await createManager();
    const empty = clusterOf(1, 2, 3);
    const created = after(empty, topicWith(state([1, 2])));
    await world.run(manager.start(created));
    const [first] = manager.replicas();
    expect(first?.state.streams).toBe(1);

    const moved = state([1, 3], { partitionEpoch: partitionEpoch(2) });
    const gone = after(created, record('partitionChanged', { topicId: theTopic, state: moved }));
    manager.apply(gone);
    await world.run(manager.settled());
    expect([...manager.replicas()]).toEqual([]);

    const added = state([1, 3, 2], {
      partitionEpoch: partitionEpoch(3),
      isr: nodes(1, 3),
      adding: nodes(2),
    });
    manager.apply(after(gone, record('partitionChanged', { topicId: theTopic, state: added })));
    await world.run(manager.settled());
    const [second] = manager.replicas();
    expect(second?.state.role.kind).toBe('follower');
    expect(second?.state.streams).toBe(2);
    manager.stop();
  });

  it('ends with a usable log after repeated reassignments during log creation', async () => {
    const { world, manager } = await createManager();
    const empty = clusterOf(1, 2, 3);
    await world.run(manager.start(empty));
    // A broker that was disconnected receives all of these changes at once.
    let image = after(empty, topicWith(state([1, 2])));
    manager.apply(image);
    for (const [epoch, replicas] of [
      [1, 3],
      [1, 2],
      [1, 3],
      [1, 2],
    ].entries()) {
      const moved = state(replicas, { partitionEpoch: partitionEpoch(2 + epoch) });
      image = after(image, record('partitionChanged', { topicId: theTopic, state: moved }));
      manager.apply(image);
      await Promise.resolve();
    }
    await world.run(manager.settled());
    const [driver] = manager.replicas();
    expect(driver?.state.role.kind).toBe('follower');
    expect(driver?.log.capacity.checkAppend(100)).toBeUndefined();
    manager.stop();
  });

  it('applies retention immediately after a topic configuration change', async () => {
    const { world, manager } = await createManager();
    const created = after(clusterOf(1, 2, 3), topicWith(state([2])));
    await world.run(manager.start(created));
    const log = world.directory.get({ topicId: theTopic, partition: partitionNumber(0) });
    log?.append([batch({ baseOffset: 0, timestamp: world.clock.wall() })]);
    await world.settle(1_000);
    log?.setHighWatermark(offset(1));
    expect(log?.logStartOffset).toBe(0);
    const config = new Map([['retention.ms', '1']]);
    manager.apply(after(created, record('topicConfigChanged', { topicId: theTopic, config })));
    await world.settle(100);
    expect(log?.logStartOffset).toBe(1);
    manager.stop();
  });

  it('checks the broker lease before processing a write that was queued during a stall', async () => {
    const { world, manager, lease } = await createManager();
    const empty = clusterOf(1, 2, 3);
    await world.run(manager.start(empty));
    manager.apply(after(empty, topicWith(state([2]))));
    await world.run(manager.settled());
    await world.settle();
    const [driver] = manager.replicas();
    const bytes = batch({ baseOffset: 0, payload: 100 });
    const header = readBatchHeader(bytes, 0);
    if (driver === undefined || header.kind !== 'batch') throw new Error('expected a leader');
    const results: ProduceResult[] = [];
    lease.check = () => {
      lease.check = () => undefined;
      manager.leaseChanged(false);
    };
    const options = { acks: 'none' as const, deadlineMs: 10_000, expectedOffset: undefined };
    driver.produce(
      { ...options, batch: bytes, header, verdict: driver.log.producers.check(header) },
      (result) => results.push(result),
    );
    expect(results).toEqual([{ kind: 'failed', code: 'LEASE_LOST', outcome: 'not-written' }]);
    manager.stop();
  });

  it('applies metadata that arrived while a replica was being repaired', async () => {
    const { world, manager, created } = await waitingForRepair();
    const leaderless = after(created, electionRecord('electionStarted', [2, 2]));
    const elected = after(leaderless, electionRecord('partitionElected', [2, 3], 1));
    manager.apply(leaderless);
    await world.settle();
    world.disk.latency = () => 10;
    manager.apply(elected);
    await world.settle(5);
    expect([...manager.replicas()]).toEqual([]);
    const again = after(elected, electionRecord('electionStarted', [3, 4]));
    manager.apply(again);
    manager.apply(after(again, electionRecord('partitionElected', [3, 5], 3)));
    await world.run(manager.settled());
    const [driver] = manager.replicas();
    expect(driver?.state.metadata).toMatchObject({ leader: 3, leaderEpoch: 3 });
    manager.stop();
  });

  it('keeps a repaired replica marked as possibly missing data until it rejoins the ISR', async () => {
    const { world, manager, created } = await waitingForRepair();
    const leaderless = after(created, electionRecord('electionStarted', [2, 2]));
    const elected = after(leaderless, electionRecord('partitionElected', [2, 3], 1));
    manager.apply(leaderless);
    manager.apply(elected);
    await world.run(manager.settled());
    const [driver] = manager.replicas();
    expect(driver?.state.isSuspect).toBe(true);
    const epochs = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(4) };
    const joined = state([2, 1, 3], { leader: nodeId(1), isr: nodes(1, 3, 2), ...epochs });
    manager.apply(after(elected, record('partitionChanged', { topicId: theTopic, state: joined })));
    expect(driver?.state.isSuspect).toBe(false);
    manager.stop();
  });

  it('deletes the log of a replica awaiting repair when its topic is deleted', async () => {
    const { world, manager, created } = await waitingForRepair();
    manager.apply(after(created, record('topicDeleted', { topicId: theTopic })));
    await world.run(manager.settled());
    expect([...world.directory.keys()]).toEqual([]);
    manager.stop();
  });

  it('leaves no logs for a topic that is deleted before they are created', async () => {
    const { world, manager } = await createManager();
    const before = clusterOf(1, 2, 3);
    await world.run(manager.start(before));
    const created = after(before, topicWith(state([1, 2, 3])));
    manager.apply(created);
    manager.apply(after(created, record('topicDeleted', { topicId: theTopic })));
    await world.run(manager.settled());
    expect([...world.directory.keys()]).toEqual([]);
    manager.stop();
  });

  it('quarantines a log that the metadata does not list at start-up', async () => {
    const { world, manager } = await createManager();
    const key = { topicId: theTopic, partition: partitionNumber(0) };
    const [log] = await world.run(world.directory.create([key]));
    log?.append([batch({ baseOffset: 0 })]);
    await world.settle();
    await world.run(manager.start(clusterOf(1, 2, 3)));
    expect([...world.directory.keys()]).toEqual([]);
    const kept = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
    expect(kept).toEqual([expect.stringContaining(logName(key))]);
    manager.stop();
  });

  it('quarantines the log of a topic lost from the metadata in a quorum recovery', async () => {
    const { world, manager } = await createManager();
    const known = clusterOf(1, 2, 3);
    const created = after(known, topicWith(state([1, 2])));
    await world.run(manager.start(created));
    const key = { topicId: theTopic, partition: partitionNumber(0) };
    world.directory.get(key)?.append([batch({ baseOffset: 0 })]);
    await world.settle();
    const survivor = revision(known.revision + recoveryRevisionJump);
    manager.apply(replaySnapshot(survivor, snapshotRecords(known)).image);
    await world.run(manager.settled());
    await world.settle();
    expect([...manager.replicas()]).toEqual([]);
    expect([...world.directory.keys()]).toEqual([]);
    const kept = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
    expect(kept).toEqual([expect.stringContaining(logName(key))]);
    manager.stop();
  });

  it("quarantines the log of a partition that is missing from its topic's metadata", async () => {
    const { world, manager } = await createManager();
    const known = after(clusterOf(1, 2, 3), topicWith(state([2])));
    const key = { topicId: theTopic, partition: partitionNumber(1) };
    const partitions = [state([2], { partition: key.partition })];
    const grown = after(known, record('partitionsAdded', { topicId: theTopic, partitions }));
    await world.run(manager.start(grown));
    world.directory.get(key)?.append([batch({ baseOffset: 0, epoch: 1 })]);
    await world.settle();
    const survivor = revision(known.revision + recoveryRevisionJump);
    manager.apply(replaySnapshot(survivor, snapshotRecords(known)).image);
    await world.run(manager.settled());
    await world.settle();
    expect([...manager.replicas()].map(({ partition }) => partition)).toEqual([0]);
    const kept = await world.run(world.disk.mount(world.clock).list('/data/quarantine'));
    expect(kept).toEqual([expect.stringContaining(logName(key))]);
    manager.stop();
  });
});

describe('ReplicaManager with many replicas', () => {
  it('yields to the event loop while opening replicas', { tags: 'slow' }, async () => {
    const { world, manager } = await createManager();
    const partitions = Array.from({ length: 1_000 }, (_, at) =>
      state([1, 2, 3], { partition: partitionNumber(at) }),
    );
    const openCount = (): number => [...manager.replicas()].length;
    const seen = new Set<number>();
    const sample = (): void => {
      seen.add(openCount());
      if (openCount() < partitions.length) world.clock.soon(sample);
    };
    sample();
    await world.run(manager.start(after(clusterOf(1, 2, 3), topicWith(...partitions))));
    expect(openCount()).toBe(1_000);
    expect(seen.size).toBeGreaterThan(5);
    manager.stop();
  });

  /** Node 2 has started without replicas. `image` gives it 2,000. */
  async function wideTopic() {
    const fixture = await createManager();
    const empty = clusterOf(1, 2, 3);
    await fixture.world.run(fixture.manager.start(empty));
    const created = topicWith(
      ...Array.from({ length: 2_000 }, (_, at) =>
        state([1, 2, 3], { partition: partitionNumber(at) }),
      ),
    );
    const openCount = (): number => [...fixture.manager.replicas()].length;
    return { ...fixture, created, image: after(empty, created), openCount };
  }

  it('creates and deletes the logs of a wide topic a few hundred at a time', {
    tags: 'slow',
  }, async () => {
    const { world, manager, image, openCount } = await wideTopic();
    const logCount = (): number => [...world.directory.keys()].length;
    const largestStepTo = async (count: number): Promise<number> => {
      let [last, largest] = [logCount(), 0];
      for (let ms = 0; last !== count && ms < 10_000; ms += 5) {
        await world.time.advance(5);
        const current = logCount();
        largest = Math.max(largest, Math.abs(current - last));
        last = current;
      }
      expect(last).toBe(count);
      await world.run(manager.settled());
      return largest;
    };
    world.stores.flushMs = 10;
    manager.apply(image);
    expect(await largestStepTo(2_000)).toBeLessThanOrEqual(250);
    manager.apply(after(image, record('topicDeleted', { topicId: theTopic })));
    expect(openCount()).toBeGreaterThanOrEqual(1_000);
    expect(await largestStepTo(0)).toBeLessThanOrEqual(250);
    expect(openCount()).toBe(0);
    manager.stop();
  });

  it('keeps no replica of a deleted topic that returns while it is being closed', {
    tags: 'slow',
  }, async () => {
    const { world, manager, image, created, openCount } = await wideTopic();
    manager.apply(image);
    await world.run(manager.settled());
    const old = [...manager.replicas()];
    const deleted = after(image, record('topicDeleted', { topicId: theTopic }));
    manager.apply(deleted);
    manager.apply(after(deleted, created));
    expect(old.every(({ isStopped }) => isStopped)).toBe(true);
    await world.run(manager.settled());
    expect(openCount()).toBe(2_000);
    manager.stop();
  });

  it("applies a wide topic's latest settings over several ticks", { tags: 'slow' }, async () => {
    const { world, manager, image } = await wideTopic();
    manager.apply(image);
    await world.run(manager.settled());
    const withLag = (before: typeof image, ms: string) => {
      const config = new Map([['replica.lag.time.max.ms', ms]]);
      return after(before, record('topicConfigChanged', { topicId: theTopic, config }));
    };
    const lags = () =>
      new Set([...manager.replicas()].map(({ state }) => state.metadata?.settings.maxLagTimeMs));
    const first = withLag(image, '11111');
    manager.apply(first);
    expect(lags().size).toBe(2);
    manager.apply(withLag(first, '22222'));
    await world.settle();
    expect([...lags()]).toEqual([22_222]);
    manager.stop();
  });

  it('finishes start-up only when no log is waiting to be loaded', async () => {
    const { world, manager } = await createManager();
    const keys = Array.from({ length: 2 * maxConcurrentLoads }, (_, at) => ({
      topicId: theTopic,
      partition: partitionNumber(at),
    }));
    const logs = await world.run(world.directory.create(keys));
    const lists = world.disk.faults.add(onOperation('list'), hang);
    for (const log of logs) log.append([batch({ baseOffset: 0 })]);
    await world.settle();
    const partitions = keys.map(({ partition }) => state([1, 2, 3], { partition }));
    let isStarted = false;
    const started = manager.start(after(clusterOf(1, 2, 3), topicWith(...partitions)));
    void started.then(() => (isStarted = true));
    await world.settle(1_000);
    expect([...manager.replicas()]).toHaveLength(keys.length);
    expect(isStarted).toBe(false);
    lists.remove();
    await world.run(started);
    manager.stop();
  });

  it('opens no more replicas after a stop, and lets their logs close', async () => {
    const { world, manager } = await createManager();
    const partitions = Array.from({ length: 1_000 }, (_, at) =>
      state([1, 2, 3], { partition: partitionNumber(at) }),
    );
    const openCount = (): number => [...manager.replicas()].length;
    const started = manager.start(after(clusterOf(1, 2, 3), topicWith(...partitions)));
    await world.time.runUntil(() => openCount() > 0, 1_000);
    manager.stop();
    const before = openCount();
    await world.run(world.directory.close({ brokerEpoch: undefined }));
    await world.run(started);
    expect(before).toBeLessThan(1_000);
    expect(openCount()).toBe(before);
  });

  it('merges pending deletions so that a new replica does not wait for a flush per topic', async () => {
    const { world, manager } = await createManager();
    const create = (number: number) =>
      record('topicCreated', {
        topicId: topicId(uuid(number)),
        name: `topic-${number}`,
        isInternal: false,
        config: new Map(),
        partitions: [state([1, 2, 3])],
      });
    const old = Array.from({ length: 200 }, (_, at) => create(1_000 + at));
    let image = after(clusterOf(1, 2, 3), ...old);
    await world.run(manager.start(image));
    world.disk.latency = () => 10;
    for (let at = 0; at < old.length; at++) {
      image = after(image, record('topicDeleted', { topicId: topicId(uuid(1_000 + at)) }));
      manager.apply(image);
    }
    manager.apply(after(image, create(2_000)));
    const beganMs = world.clock.now();
    await world.run(manager.settled());
    expect([...manager.replicas()]).toHaveLength(1);
    expect([...world.directory.keys()]).toHaveLength(1);
    expect(world.clock.now() - beganMs).toBeLessThan(1_000);
    manager.stop();
  });
});

describe('ReplicaManager with a replica that fails before it is elected', () => {
  const elected = electedWith(2, [2, 3]);

  /** The replica has sent its election report, and its last batch is not written yet. */
  async function inElection() {
    const node = await createManager({ reserveBytes: 0 });
    await node.world.run(node.manager.start(created));
    const [driver] = node.manager.replicas();
    if (driver === undefined) throw new Error('expected an open replica');
    driver.log.append([batch({ baseOffset: 0, epoch: 1 })]);
    node.manager.apply(opened);
    expect(driver.state.role.kind).toBe('electing');
    return { ...node, driver };
  }

  it('resigns if its disk became full', async () => {
    const { world, manager, driver, resigned } = await inElection();
    world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC'));
    await world.settle();
    expect(driver.state.role.kind).toBe('stopped');
    manager.apply(elected);
    expect(resigned).toEqual([2]);
    manager.stop();
  });

  it('resigns if corruption was found in its log', async () => {
    const { world, manager, driver, resigned } = await inElection();
    await world.run(driver.log.integrity.markDamage(offset(0)));
    manager.apply(elected);
    await world.run(manager.settled());
    expect([...manager.replicas()]).toEqual([]);
    expect(resigned).toEqual([2]);
    manager.stop();
  });
});

describe('ReplicaManager on a full disk', () => {
  it('reopens a failed leader when there is space, without resuming its epoch', async () => {
    const { world, manager, emitted, resigned } = await createManager({ reserveBytes: 0 });
    const before = clusterOf(1, 2, 3);
    await world.run(manager.start(before));
    manager.apply(after(before, topicWith(state([2, 1, 3]))));
    await world.run(manager.settled());
    await world.settle();
    const [leader] = manager.replicas();
    if (leader === undefined) throw new Error('expected an open replica');
    expect(leader.state.role.kind).toBe('leader');

    const full = [
      world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC')),
      // Free space cannot be measured, so the estimate stays at zero.
      world.disk.faults.add(onOperation('free-bytes'), failWith('EIO')),
    ];
    const bytes = batch({ baseOffset: 0, payload: 100 });
    const header = readBatchHeader(bytes, 0);
    if (header.kind !== 'batch') throw new Error('expected a valid batch');
    leader.produce(
      { batch: bytes, header, verdict: { kind: 'fresh' }, acks: 'leader', deadlineMs: 1e9 },
      () => {},
    );
    await world.settle(5_000);
    expect(leader.state.role).toMatchObject({ kind: 'stopped', reason: 'log-failed' });
    expect(emitted).toContain('DISK_FULL');
    // Readers get DISK_FULL, not CORRUPT_LOG.
    const read = { offset: offset(0), position: undefined, token: undefined };
    expect(decideRead(leader.state, read)).toEqual({ kind: 'rejected', code: 'DISK_FULL' });

    expect([...manager.replicas()]).toEqual([leader]);

    for (const fault of full) fault.remove();
    await world.settle(5_000);
    await world.run(manager.settled());
    const [again] = manager.replicas();
    expect(again).not.toBe(leader);
    expect(again?.state.role.kind).toBe('electing');
    expect(resigned).toEqual([1, 1]);
    expect(emitted.at(-1)).toBe('may-not-lead');
    manager.stop();
  });

  it('deletes a topic whose stopped replica is still waiting for space', async () => {
    const { world, manager } = await createManager({ reserveBytes: 0 });
    const partitions = Array.from({ length: 24 }, (_, at) => ({
      ...state([2]),
      partition: partitionNumber(at),
    }));
    const created = after(clusterOf(1, 2, 3), topicWith(...partitions));
    await world.run(manager.start(created));
    // With this many busy logs, writes go to the flush journal first.
    for (const baseOffset of [0, 1, 2]) {
      if (baseOffset === 2)
        world.disk.faults.add(
          allOf(onOperation('write'), onPath(/-0\/.*\.log$/)),
          failWith('ENOSPC'),
        );
      for (const { partition } of partitions) {
        const log = world.directory.get({ topicId: theTopic, partition });
        log?.append([batch({ baseOffset, payload: 100, timestamp: world.clock.wall() })]);
      }
      await world.settle();
    }
    const stopped = manager.find(theTopic, partitionNumber(0));
    expect(stopped?.log.storedEnd).toBe(3);
    stopped?.step({ kind: 'log-failed' });
    // Let the health check try to reopen it.
    await world.settle(10_000);
    manager.apply(after(created, record('topicDeleted', { topicId: theTopic })));
    await world.run(manager.settled());
    expect([...world.directory.keys()]).toEqual([]);
    manager.stop();
  });

  it('passes a new cluster-wide default to its replicas over several ticks', async () => {
    const { world, manager } = await createManager();
    const partitions = Array.from({ length: 100 }, (_, at) =>
      state([1, 2, 3], { partition: partitionNumber(at) }),
    );
    const topics = Array.from({ length: 6 }, (_, at) =>
      record('topicCreated', {
        topicId: topicId(uuid(500 + at)),
        name: `t${at}`,
        isInternal: false,
        config: new Map(),
        partitions,
      }),
    );
    const before = after(clusterOf(1, 2, 3), ...topics);
    await world.run(manager.start(before));
    const updated = () =>
      [...manager.replicas()].filter(
        (replica) => replica.state.metadata?.settings.maxLagTimeMs === 12_345,
      ).length;
    const config = new Map([['replica.lag.time.max.ms', '12345']]);
    manager.apply(after(before, record('brokerConfigChanged', { broker: allBrokers, config })));
    expect(updated()).toBeLessThan(600);
    await world.settle();
    expect(updated()).toBe(600);
  });
});
