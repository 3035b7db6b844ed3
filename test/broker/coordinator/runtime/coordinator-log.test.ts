/** Runs a group coordinator on a real replica's log. */

import { describe, expect, it } from 'vitest';
import { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import { PatternMatcher } from '../../../../broker/coordinator/group/patterns.ts';
import { PartitionCoordinatorLog } from '../../../../broker/coordinator/runtime/coordinator-log.ts';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import type { ErrorCode } from '../../../../proto/model/errors.ts';
import { nodeId, partitionKey } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { retainedBytes, totalLength } from '../../../../proto/model/primitives/buffer-retention.ts';
import { defaultGroupTiming } from '../../../../proto/model/settings/group-settings.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { clusterOf } from '../../../proto/metadata/metadata-builders.ts';
import { createStatePools } from '../../../support/state-pools.ts';
import { metadata } from '../../replication/core/builders.ts';
import { startManagedLeader } from '../../replication/support/manager-fixture.ts';
import { startReplica } from '../../replication/support/replica-fixture.ts';
import { scriptedLeader } from '../../replication/support/scripted-leader.ts';
import { batch } from '../../storage/batches.ts';
import { commitRequest, FakeConnection, key } from '../group/coordinator-fixture.ts';
import { imageWithTopics, joinRequest, topicIdFor } from '../group/group-builders.ts';

const image = imageWithTopics({ a: 4 });

/** Node 1's replica. The other ISR members never report progress. */
async function replica(limits: Partial<LogLimits> = {}) {
  const endpoint = scriptedLeader(() => {});
  const { world, driver } = await startReplica(1, endpoint, limits);
  const { clock } = world;
  const failures: ErrorCode[] = [];
  const lead = (leader: number, epoch: number, isr: readonly number[]): void => {
    const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
    const led = { ...at, leader: nodeId(leader), isr: isr.map(nodeId) };
    driver.step({ kind: 'metadata', metadata: metadata(led, { minInsyncReplicas: 1 }) });
  };
  const coordinate = async (epoch: number, isr: readonly number[]): Promise<GroupCoordinator> => {
    lead(1, epoch, isr);
    while (driver.state.role.kind !== 'leader')
      await world.run(new Promise<void>((moved) => void driver.reader.onceChanged(moved)));
    const coordinator = new GroupCoordinator({
      timing: defaultGroupTiming,
      pool: createStatePools().open('groups', '__groups/0'),
      log: new PartitionCoordinatorLog(driver, leaderEpoch(epoch), clock),
      clock,
      image: () => image,
      patterns: new PatternMatcher(clock, () => image),
      logger: silentLogger,
      agreedTime: () => clock.wall(),
      onFailed: ({ code }) => failures.push(code),
    });
    await world.run(coordinator.load());
    return coordinator;
  };
  return { world, driver, failures, lead, coordinate };
}

describe('a group coordinator backed by a real partition log', () => {
  it('loads only the surviving records when elected during a truncation', async () => {
    const { world, driver, lead, coordinate } = await replica();
    const before = await coordinate(1, [1, 2]);
    for (const at of [7, 8]) {
      before.commit('g', commitRequest('', -1, at)).catch(() => undefined);
      await world.settle();
    }
    lead(2, 2, [1, 2]);
    const response = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
    const { streams: stream } = driver.state;
    driver.step({ kind: 'open-responded', stream, leaderEpoch: leaderEpoch(2), response });
    const coordinator = await coordinate(3, [1]);
    expect(await world.run(coordinator.read('g', (state) => state?.offsets.get(key)?.offset))).toBe(
      7,
    );
  });

  it('fails a commit stalled below min ISR as maybe-written when leadership ends', async () => {
    const { world, driver, lead, coordinate } = await replica();
    const coordinator = await coordinate(1, [1, 2]);
    const outcome = coordinator
      .commit('g', commitRequest('', -1, 7))
      .catch((error: unknown) => error);
    await world.settle();
    const alone = {
      leaderEpoch: leaderEpoch(1),
      partitionEpoch: partitionEpoch(2),
      isr: [nodeId(1)],
    };
    driver.step({ kind: 'metadata', metadata: metadata({ ...alone, leader: nodeId(1) }) });
    await world.settle();
    expect(coordinator.isReady).toBe(true);
    lead(2, 3, [2]);
    expect(await world.run(outcome)).toMatchObject({ outcome: 'maybe-written' });
  });

  it('rejects commits while the disk is full, without disconnecting members', async () => {
    const { world, failures, coordinate } = await replica();
    const coordinator = await coordinate(1, [1]);
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    const commitWith = async (capacityBytes: number) => {
      world.disk.capacityBytes = capacityBytes;
      await world.settle(1_000);
      // Reading the free space triggers an asynchronous refresh.
      void world.directory.space.freeBytes;
      await world.settle();
      return world.run(coordinator.commit('g', commitRequest('m1', 1, 7)));
    };
    const { capacityBytes, usedBytes } = world.disk;
    const { reserveBytes } = world.directory.limits;
    const rejected = { code: 'DISK_FULL', outcome: 'not-written' };
    await expect(commitWith(usedBytes + reserveBytes / 2)).rejects.toMatchObject(rejected);
    // Producers leave the disk almost full: a few bytes would fit, but not a commit.
    const almostFull = world.disk.usedBytes + reserveBytes + 10;
    await expect(commitWith(almostFull)).rejects.toMatchObject(rejected);
    expect(await commitWith(capacityBytes)).toEqual([undefined]);
    expect([failures, connection.ended]).toEqual([[], undefined]);
  });

  it('rejects commits with OVERLOADED while other topics saturate the disk, without disconnecting members', async () => {
    const large = batch({ baseOffset: 0, payload: 200_000 });
    const { world, failures, coordinate } = await replica({ maxUnstoredBytes: large.length });
    const coordinator = await coordinate(1, [1]);
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    const other = await world.create(1);
    await world.settle();
    world.stores.flushMs = 1_000;
    other.append([large]);
    const commit = () => world.run(coordinator.commit('g', commitRequest('m1', 1, 7)));
    await expect(commit()).rejects.toMatchObject({ code: 'OVERLOADED', outcome: 'not-written' });
    await world.settle(5_000);
    expect(await commit()).toEqual([undefined]);
    expect([failures, connection.ended]).toEqual([[], undefined]);
  });

  it('rejects commits beyond the unflushed-bytes limit, without disconnecting members', {
    tags: 'slow',
  }, async () => {
    const { world, failures, coordinate } = await replica();
    const coordinator = await coordinate(1, [1]);
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    const commit = commitRequest('m1', 1, 7);
    const metadata = 'x'.repeat(7 * 2 ** 20);
    const long = { ...commit, offsets: commit.offsets.map((entry) => ({ ...entry, metadata })) };
    const commits = Array.from({ length: 5 }, () => coordinator.commit('g', long));
    const outcomes = await world.run(Promise.allSettled(commits));
    expect([failures, connection.ended]).toEqual([[], undefined]);
    expect(outcomes.at(-1)).toMatchObject({ reason: { code: 'OVERLOADED' } });
  });

  it('appends batches that pin at most twice their size in memory', async () => {
    const { world, driver, coordinate } = await replica();
    const coordinator = await coordinate(1, [1]);
    for (let at = 0; at < 20; at++)
      await world.run(coordinator.commit('g', commitRequest('', -1, at)));
    const { buffers: batches } = await driver.reader.read({
      from: offset(0),
      maxBytes: 1e6,
      upTo: driver.log.logEndOffset,
    });
    expect(batches).toHaveLength(20);
    expect(retainedBytes(batches)).toBeLessThanOrEqual(2 * totalLength(batches));
  });

  it('yields to the event loop within a batch of many records', { tags: 'slow' }, async () => {
    const { world, driver, coordinate } = await replica();
    const coordinator = await coordinate(1, [1]);
    const commit = commitRequest('', -1, 7);
    const offsets = Array.from({ length: 6_000 }, (_, at) =>
      commit.offsets.map((entry) => ({ ...entry, partition: partitionKey(topicIdFor('a'), at) })),
    ).flat();
    await world.run(coordinator.commit('g', { ...commit, offsets }));
    let [records, inFirstTick] = [0, 0];
    const loaded = new PartitionCoordinatorLog(driver, leaderEpoch(1), world.clock).load(() => {
      if (records++ === 0)
        world.clock.soon(() => {
          inFirstTick = records;
        });
    });
    await world.run(loaded);
    await world.settle();
    expect(records).toBeGreaterThanOrEqual(6_000);
    expect(inFirstTick).toBeLessThanOrEqual(5_000);
  });

  it('yields to the event loop while loading a long log from memory', async () => {
    const { world, driver, coordinate } = await replica();
    const coordinator = await coordinate(1, [1]);
    const commit = commitRequest('', -1, 7);
    const offsets = commit.offsets.map((entry) => ({ ...entry, metadata: 'x'.repeat(200_000) }));
    for (const _ of 'ab') await world.run(coordinator.commit('g', { ...commit, offsets }));
    expect(driver.log.isInMemory(offset(0))).toBe(true);
    const order: string[] = [];
    const loaded = new PartitionCoordinatorLog(driver, leaderEpoch(1), world.clock).load(() => {
      order.push('record');
      world.clock.soon(() => order.push('other work'));
    });
    await world.run(loaded);
    expect(order.slice(0, 3)).toEqual(['record', 'other work', 'record']);
  });
});

describe('coordinator lease', () => {
  type Send = (coordinator: GroupCoordinator, onResponse: () => void) => void;

  describe.each([
    ['a process stall', 'stall'],
    ['a leadership transfer', 'transfer'],
  ] as const)('after %s', (_how, disruption) => {
    it.each<[string, Send]>([
      ['a heartbeat', (coordinator, onResponse) => coordinator.heartbeat('g', 'm1', onResponse)],
      [
        'a read',
        (coordinator, onResponse) => void coordinator.read('g', () => 0).then(onResponse, () => {}),
      ],
    ])('does not rely on the broker lease to respond to %s', async (_, send) => {
      const { world, manager, driver, leaderEpoch, ...disruptions } = await startManagedLeader();
      const coordinator = new GroupCoordinator({
        timing: defaultGroupTiming,
        pool: createStatePools().open('groups', '__groups/0'),
        log: new PartitionCoordinatorLog(driver, leaderEpoch, world.clock),
        clock: world.clock,
        image: () => clusterOf(1, 2, 3),
        patterns: new PatternMatcher(world.clock, () => clusterOf(1, 2, 3)),
        logger: silentLogger,
        agreedTime: () => world.clock.wall(),
        onFailed: () => undefined,
      });
      await world.run(coordinator.load());
      let responses = 0;
      send(coordinator, () => responses++);
      await world.settle();
      expect(responses).toBe(1);

      await disruptions[disruption]();
      send(coordinator, () => responses++);
      await world.settle();
      expect(responses).toBe(1);
      manager.stop();
    });
  });
});
