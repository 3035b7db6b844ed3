import { expect, it } from 'vitest';
import { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import type { ReplicaManager } from '../../../../broker/replication/replica-manager.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { groupsTopic } from '../../../../proto/metadata/topic-name.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { after, clusterOf, state, theTopic } from '../../../proto/metadata/metadata-builders.ts';
import { failWith, onOperation } from '../../../support/runtime/disk-faults.ts';
import { VirtualTime } from '../../../support/runtime/virtual-time.ts';
import { metadata, nodes } from '../../replication/core/builders.ts';
import { loneReplica } from '../../replication/lone-replica.ts';
import { scriptedLeader } from '../../replication/scripted-leader.ts';
import { joining } from './group-builders.ts';
import { commitOf, key, Line } from './shard-world.ts';

/** The table of a broker that has followed the metadata. */
const noReplicas = { find: () => undefined } as unknown as ReplicaManager;

/** A cluster whose topic of groups has one partition. */
function ledBy(leader: number) {
  const topic = { topicId: theTopic, name: groupsTopic, isInternal: true, config: new Map() };
  return after(
    clusterOf(1, 2),
    record('topicCreated', { ...topic, partitions: [state([leader])] }),
  );
}

/** A broker to which the metadata has not brought a topic of groups. */
function coordinating(table: ReplicaManager | undefined, image = emptyImage) {
  const time = new VirtualTime();
  const watching = new Set<() => void>();
  const asked = { created: 0 };
  const coordinator = new GroupCoordinator({
    nodeId: nodeId(1),
    clock: time.clockFor('node'),
    logger: silentLogger,
    image: () => image,
    table: () => table,
    watchImage: (callback) => {
      watching.add(callback);
      return () => watching.delete(callback);
    },
    createTopic: () => Promise.resolve(void asked.created++),
    offsetsRetentionMs: -1,
    expiryTime: () => time.clock.wall(),
  });
  return { time, watching, coordinator, asked };
}

it('who waits in vain for the topic of the groups leaves nobody behind who watches the metadata', async () => {
  const { time, watching, coordinator } = coordinating(noReplicas);
  const found = coordinator.find('billing');
  await expect(time.complete(found, 60_000)).rejects.toMatchObject({
    code: 'LEADER_NOT_AVAILABLE',
  });
  coordinator.close();
  expect(watching.size).toBe(0);
});

it('a broker that has just started denies no groups and has no topic made for them', async () => {
  const { time, coordinator, asked } = coordinating(undefined);
  const unavailable = { code: 'LEADER_NOT_AVAILABLE', retriable: true };
  await expect(time.complete(coordinator.find('billing'), 60_000)).rejects.toMatchObject(
    unavailable,
  );
  expect(() => coordinator.shards()).toThrow(expect.objectContaining(unavailable));
  expect(asked.created).toBe(0);
  coordinator.close();
});

it('a coordinator that has still to open its log is waited for; another broker is named', () => {
  const shardLedBy = (leader: number) => () => {
    const { coordinator } = coordinating(noReplicas, ledBy(leader));
    coordinator.shardOf('billing');
  };
  expect(shardLedBy(1)).toThrow(expect.objectContaining({ code: 'COORDINATOR_LOADING' }));
  expect(shardLedBy(2)).toThrow(
    expect.objectContaining({
      code: 'NOT_COORDINATOR',
      facts: { leader: '2', address: 'localhost:9002' },
    }),
  );
});

/** A broker that leads the one log of groups, and has committed offset 7 of group `g`. */
async function leading(offsetsRetentionMs = -1, logger = silentLogger) {
  const { world, driver } = await loneReplica(
    1,
    scriptedLeader(() => {}),
    { tailCacheBytes: 0 },
  );
  const image = ledBy(1);
  const table = { find: () => driver, settled: () => Promise.resolve() };
  let onImage = (): void => {};
  const coordinator = new GroupCoordinator({
    ...{ nodeId: nodeId(1), clock: world.clock, logger, offsetsRetentionMs },
    expiryTime: () => world.clock.wall(),
    image: () => image,
    table: () => table as unknown as ReplicaManager,
    watchImage: (callback) => {
      onImage = callback;
      return () => {};
    },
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
  await world.run(coordinator.shardOf('g').commit('g', commitOf('', 0, 7)));
  const committed = () =>
    world.run(coordinator.shardOf('g').read('g', (group) => group?.offsets.get(key)?.offset));
  return { world, coordinator, lead, committed };
}

it('members are sent away as soon as the log is led by another, and a later leadership has the offsets', async () => {
  const { coordinator, lead, committed } = await leading();
  const line = new Line();
  coordinator.shardOf('g').join('g', joining('m1', ['a']), line);
  await lead(2, 2);
  expect(line.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
  await lead(1, 3);
  expect(coordinator.shards()).toHaveLength(1);
  expect(await committed()).toBe(7);
});

it('a new leader tells nothing of its groups before all of its log is committed', async () => {
  const { world, coordinator, lead, committed } = await leading();
  await lead(1, 2, nodes(1, 2));
  coordinator
    .shardOf('g')
    .commit('g', commitOf('', 0, 8))
    .catch(() => undefined);
  await world.settle();
  await lead(1, 3, nodes(1, 2));
  const loading = { code: 'COORDINATOR_LOADING' };
  await expect(committed()).rejects.toMatchObject(loading);
  expect(() => coordinator.shards()).toThrow(expect.objectContaining(loading));
  await lead(1, 4);
  expect(await committed()).toBe(8);
});

it('groups whose change has failed are read anew by who still leads', async () => {
  const { world, coordinator, committed } = await leading();
  const commit = commitOf('', 0, 8);
  const offsets = commit.offsets.map((one) => ({ ...one, note: 'x'.repeat(9 * 2 ** 20) }));
  const failed = coordinator.shardOf('g').commit('g', { ...commit, offsets });
  await expect(world.run(failed)).rejects.toMatchObject({ code: 'NOT_COORDINATOR' });
  await world.settle(1_000);
  expect(await committed()).toBe(7);
});

it('bad bytes in the log of groups are told once, with what to do, however often it is read again', async () => {
  const told: string[] = [];
  const tell = (event: string, message: string) => void told.push(`${event}: ${message}`);
  const { world, lead, committed } = await leading(-1, {
    ...silentLogger,
    warn: tell,
    error: tell,
  });
  const fault = world.disk.faults.add(onOperation('read'), failWith('EIO'));
  await lead(1, 2);
  await world.settle(2_000);
  expect(told).toEqual([expect.stringMatching(/^groups-damaged: .*--unclean/)]);
  expect(told[0]).toMatch(/move logs\/(\S+) to quarantine\/\1-damaged /);
  fault.remove();
  await world.settle(1_000);
  expect(await committed()).toBe(7);
});

it.each([
  [-1, 7],
  [1_000, undefined],
])('offsets that are kept for %i ms are %s after some seconds', async (retentionMs, left) => {
  const { world, committed } = await leading(retentionMs);
  await world.settle(5_000);
  expect(await committed()).toBe(left);
});
