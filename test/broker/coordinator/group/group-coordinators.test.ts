import { describe, expect, it } from 'vitest';
import { createGroupCoordinators } from '../../../../broker/coordinator/group/group-coordinators.ts';
import type { ReplicaManager } from '../../../../broker/replication/replica-manager.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { groupsTopic } from '../../../../proto/metadata/topic-name.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import { defaultGroupTiming } from '../../../../proto/model/settings/group-settings.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { after, clusterOf, state, theTopic } from '../../../proto/metadata/metadata-builders.ts';
import { failWith, onOperation } from '../../../support/runtime/disk-faults.ts';
import { createStatePools } from '../../../support/state-pools.ts';
import { metadata, nodes } from '../../replication/core/builders.ts';
import { startReplica } from '../../replication/support/replica-fixture.ts';
import { scriptedLeader } from '../../replication/support/scripted-leader.ts';
import { commitRequest, FakeConnection, key } from './coordinator-fixture.ts';
import { joinRequest } from './group-builders.ts';

/** The replicas of a registered broker that hosts none. */
const noReplicas = { find: () => undefined } as unknown as ReplicaManager;

/** A cluster whose `__groups` topic has one partition. */
function ledBy(leader: number) {
  const topic = { topicId: theTopic, name: groupsTopic, isInternal: true, config: new Map() };
  return after(
    clusterOf(1, 2),
    record('topicCreated', { ...topic, partitions: [state([leader])] }),
  );
}

/** Creates a coordinator. By default, its metadata has no `__groups` topic. */
function createCoordinator(table: ReplicaManager | undefined, image = emptyImage) {
  const time = new VirtualTime();
  const watching = new Set<() => void>();
  const calls = { created: 0 };
  const coordinators = createGroupCoordinators({
    timing: defaultGroupTiming,
    statePools: createStatePools(),
    nodeId: nodeId(1),
    clock: time.clockFor('node'),
    agreedTime: () => time.clock.wall(),
    logger: silentLogger,
    image: () => image,
    replicas: () => table,
    watchImage: (callback) => {
      watching.add(callback);
      return () => watching.delete(callback);
    },
    reportLostState: () => undefined,
    createTopic: () => Promise.resolve(void calls.created++),
    offsetsRetentionMs: -1,
    expiryTime: () => time.clock.wall(),
  });
  return { time, watching, coordinators, calls };
}

describe('group coordinator', () => {
  it('leaves no metadata listener behind after waiting in vain for __groups to appear', async () => {
    const { time, watching, coordinators } = createCoordinator(noReplicas);
    const found = coordinators.find('billing');
    await expect(time.complete(found, 60_000)).rejects.toMatchObject({
      code: 'LEADER_NOT_AVAILABLE',
    });
    coordinators.close();
    expect(watching.size).toBe(0);
  });

  it('returns a retriable error and does not create __groups before the broker has registered', async () => {
    const { time, coordinators, calls } = createCoordinator(undefined);
    const unavailable = { code: 'LEADER_NOT_AVAILABLE', retriable: true };
    await expect(time.complete(coordinators.find('billing'), 60_000)).rejects.toMatchObject(
      unavailable,
    );
    expect(() => coordinators.all()).toThrow(expect.objectContaining(unavailable));
    expect(calls.created).toBe(0);
    coordinators.close();
  });

  it('returns COORDINATOR_LOADING while its replica opens, and names the leader if that is another broker', () => {
    const coordinatorLedBy = (leader: number) => () => {
      const { coordinators } = createCoordinator(noReplicas, ledBy(leader));
      coordinators.of('billing');
    };
    expect(coordinatorLedBy(1)).toThrow(expect.objectContaining({ code: 'COORDINATOR_LOADING' }));
    expect(coordinatorLedBy(2)).toThrow(
      expect.objectContaining({
        code: 'NOT_COORDINATOR',
        details: { leader: '2', address: 'localhost:9002' },
      }),
    );
  });

  /** A broker that leads the only `__groups` partition, with offset 7 committed for group `g`. */
  async function activeCoordinator(offsetsRetentionMs = -1, logger = silentLogger) {
    const { world, driver } = await startReplica(
      1,
      scriptedLeader(() => {}),
      { tailCacheBytes: 0 },
    );
    const image = ledBy(1);
    const table = {
      find: () => driver,
      settled: () => Promise.resolve(),
      batchRepairs: { unrepaired: () => [] },
    };
    let onImage = (): void => {};
    const coordinators = createGroupCoordinators({
      timing: defaultGroupTiming,
      statePools: createStatePools(),
      ...{ nodeId: nodeId(1), clock: world.clock, logger, offsetsRetentionMs },
      agreedTime: () => world.clock.wall(),
      expiryTime: () => world.clock.wall(),
      image: () => image,
      replicas: () => table,
      watchImage: (callback) => {
        onImage = callback;
        return () => {};
      },
      reportLostState: () => undefined,
      createTopic: () => Promise.resolve(),
    });
    onImage();
    const lead = async (leader: number, epoch: number, isr = nodes(leader)): Promise<void> => {
      const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
      const led = metadata({ ...at, leader: nodeId(leader), isr }, { minInsyncReplicas: 1 });
      driver.step({ kind: 'metadata', metadata: led });
      await world.settle();
    };
    await lead(1, 1);
    await world.run(coordinators.of('g').commit('g', commitRequest('', -1, 7)));
    const committed = () =>
      world.run(coordinators.of('g').read('g', (group) => group?.offsets.get(key)?.offset));
    return { world, coordinators, lead, committed };
  }

  it('disconnects members on losing leadership, and reloads offsets on regaining it', async () => {
    const { coordinators, lead, committed } = await activeCoordinator();
    const connection = new FakeConnection();
    coordinators.of('g').join('g', joinRequest('m1', ['a']), connection);
    await lead(2, 2);
    expect(connection.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
    await lead(1, 3);
    expect(coordinators.all()).toHaveLength(1);
    expect(await committed()).toBe(7);
  });

  it('returns COORDINATOR_LOADING until the whole inherited log is committed', async () => {
    const { world, coordinators, lead, committed } = await activeCoordinator();
    await lead(1, 2, nodes(1, 2));
    coordinators
      .of('g')
      .commit('g', commitRequest('', -1, 8))
      .catch(() => undefined);
    await world.settle();
    await lead(1, 3, nodes(1, 2));
    const loading = { code: 'COORDINATOR_LOADING' };
    await expect(committed()).rejects.toMatchObject(loading);
    expect(() => coordinators.all()).toThrow(expect.objectContaining(loading));
    await lead(1, 4);
    expect(await committed()).toBe(8);
  });

  it.each([
    ['is too large', { metadata: 'x'.repeat(9 * 2 ** 20) }, /at most 8388608/],
    ['could not be read back', { committedAtMs: -1 }, /committed_at_ms/],
  ])('rejects a commit that %s, and keeps serving', async (_, change, message) => {
    const { world, coordinators, lead, committed } = await activeCoordinator();
    const commit = commitRequest('', -1, 8);
    const offsets = commit.offsets.map((entry) => ({ ...entry, ...change }));
    const failed = coordinators.of('g').commit('g', { ...commit, offsets });
    await expect(world.run(failed)).rejects.toThrow(message);
    expect(await committed()).toBe(7);
    await lead(1, 2);
    expect(await committed()).toBe(7);
  });

  it('reloads without a decision that it has applied but cannot store', async () => {
    const { world, coordinators, committed } = await activeCoordinator();
    const connection = new FakeConnection();
    const request = { ...joinRequest('m1', ['a']), sessionTimeoutMs: Number.NaN };
    coordinators.of('g').join('g', request, connection);
    await world.settle(1_000);
    expect(connection.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
    expect(await committed()).toBe(7);
    expect([...coordinators.of('g').peekAll()][0]?.members.size).toBe(0);
  });

  it('logs corruption once, with recovery steps, however often the load is retried', async () => {
    const logged: string[] = [];
    const capture = (event: string, message: string) => void logged.push(`${event}: ${message}`);
    const { world, lead, committed } = await activeCoordinator(-1, {
      ...silentLogger,
      warn: capture,
      error: capture,
    });
    const fault = world.disk.faults.add(onOperation('read'), failWith('EIO'));
    await lead(1, 2);
    await world.settle(2_000);
    expect(logged).toEqual([expect.stringMatching(/^coordinator-log-corrupt: .*--unclean/)]);
    expect(logged[0]).toMatch(/move logs\/(\S+) to quarantine\/\1-damaged /);
    fault.remove();
    await world.settle(1_000);
    expect(await committed()).toBe(7);
  });

  it.each([
    [-1, 7],
    [1_000, undefined],
  ])(
    'with an offset retention of %i ms, the committed offset is %s after five seconds',
    async (retentionMs, expected) => {
      const { world, committed } = await activeCoordinator(retentionMs);
      await world.settle(5_000);
      expect(await committed()).toBe(expected);
    },
  );
});
