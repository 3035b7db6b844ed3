import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { valuesOf } from '../../client/support/records.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { connectClient, createCluster } from './setup.ts';

describe('an in-sync broker with a full disk', { tags: 'slow' }, () => {
  const reserveBytes = 8 * 1024 * 1024;

  /**
   * Starts brokers 2 to 6 with a partition on the first three, and fills the given brokers' disks.
   */
  async function withFull(...full: readonly number[]) {
    const roles = ['controller', 'broker', 'broker', 'broker', 'broker', 'broker'] as const;
    const { world, cluster } = createCluster(roles, { bounds: { reserveBytes } });
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await run(connectClient(cluster));
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    const write = () => run(client.producer().send({ topic: 't', value: 'v' }));
    await write();
    const setFreeSpace = (bytes: number): void => {
      for (const { id, disk } of cluster.brokers)
        if (full.includes(id)) disk.capacityBytes = disk.usedBytes + bytes;
    };
    setFreeSpace(reserveBytes / 2);
    await time.advance(3_000);
    const stateAfter = async (ms: number) => {
      await time.advance(ms);
      return cluster.partitions()[0]?.state;
    };
    return { cluster, admin: client.admin, run, write, setFreeSpace, stateAfter };
  }

  it('is not chosen as leader in a failover', async () => {
    const { cluster, stateAfter } = await withFull(3);
    cluster.node(2)?.kill();
    expect(await stateAfter(3_000)).toMatchObject({ leader: 4 });
  });

  it('is not chosen as leader when the current leader is drained', async () => {
    const { admin, run, write, stateAfter } = await withFull(3);
    await run(admin.drainBroker(2));
    expect(await stateAfter(1_000)).toMatchObject({ leader: 4 });
    expect(await write()).toMatchObject({ offset: 1n });
  });

  it.each([
    ['adds a replica', [3, 4, 5]],
    ['adds none', [3, 4]],
  ])(
    'is not chosen as leader by a reassignment that removes the leader and %s',
    async (_, replicas) => {
      const { admin, run, stateAfter } = await withFull(3);
      await run(admin.reassignPartition({ topic: 't', partition: 0 }, replicas));
      expect(await stateAfter(2_000)).toMatchObject({ leader: 4, replicas });
    },
  );

  it('is not chosen as leader when a cancelled reassignment removes the new leader', async () => {
    const { admin, run, stateAfter } = await withFull(2, 6);
    const target = { topic: 't', partition: 0 };
    await run(admin.reassignPartition(target, [5, 6, 4]));
    await run(admin.electLeader(target, { leader: 5 }));
    expect(await stateAfter(1_000)).toMatchObject({ leader: 5, adding: [5, 6] });
    await run(admin.reassignPartition(target, []));
    expect(await stateAfter(2_000)).toMatchObject({ leader: 3, replicas: [2, 3, 4] });
  });

  it('becomes leader when all replicas are full', async () => {
    const { admin, run, stateAfter } = await withFull(2, 3, 4);
    await run(admin.drainBroker(2));
    expect(await stateAfter(1_000)).toMatchObject({ leader: 3 });
  });

  it('regains preferred leadership only once it has space and its probation has ended', async () => {
    const { admin, run, setFreeSpace, stateAfter } = await withFull(2);
    await run(admin.electLeader({ topic: 't', partition: 0 }, { leader: 3 }));
    expect(await stateAfter(31_000)).toMatchObject({ leader: 3 });
    setFreeSpace(2 * reserveBytes);
    expect(await stateAfter(68_000)).toMatchObject({ leader: 2 });
  });

  it('receives no replica from a removed broker', async () => {
    const { admin, run, stateAfter } = await withFull(5);
    await run(admin.removeBroker(4));
    expect(await stateAfter(5_000)).toMatchObject({ replicas: [2, 3, 6] });
  });

  it('receives no new topics or partitions', async () => {
    const { cluster, admin, run, stateAfter } = await withFull(5);
    await run(admin.createTopic({ name: 'new', partitions: 5 }));
    await run(admin.addPartitions('t', 5));
    await stateAfter(1_000);
    const hosts = cluster.partitions().flatMap(({ state }) => state.replicas);
    expect(hosts).toHaveLength(30);
    expect(hosts).not.toContain(5);
  });
});

describe('a partition whose followers all have full disks', { tags: 'slow' }, () => {
  const reserveBytes = 8 * 1024 * 1024;

  /** Leader 2 has a record that brokers 3 and 4 had no space for. */
  async function withFullFollowers() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster } = createCluster(roles, { bounds: { reserveBytes } });
    const { time } = world;
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await time.complete(connectClient(cluster), 30_000);
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const producer = client.producer({ acks: 'semi-sync', deliveryTimeoutMs: 3_000 });
    const write = (value: string) => time.complete(producer.send({ topic: 't', value }), 8_000);
    const [leader, ...followers] = cluster.brokers as [SimNode, ...SimNode[]];
    await write('before');
    await time.advance(100);
    for (const { disk } of followers) disk.capacityBytes = disk.usedBytes + reserveBytes / 2;
    await time.advance(2_000);
    await expect(write('no room')).rejects.toMatchObject({ outcome: 'maybe-written' });
    const read = () => valuesOf(client.reader({ topic: 't', follow: false }));
    const state = () => cluster.partitions()[0]?.state;
    return { time, leader, state, read: () => time.complete(read(), 5_000) };
  }

  it('keeps its leader and stays readable', async () => {
    const { time, state, read } = await withFullFollowers();
    await time.advance(15_000);
    expect(state()).toMatchObject({ leader: 2, leaderEpoch: 1, isr: [2] });
    expect(await read()).toEqual(['before']);
  });

  it('elects a follower when the leader dies', async () => {
    const { time, leader, state, read } = await withFullFollowers();
    leader.kill();
    await time.advance(15_000);
    expect(state()?.leader).toBe(3);
    expect(await read()).toEqual(['before']);
  });
});

describe('a killed node that must quarantine data on a full disk', { tags: 'slow' }, () => {
  it('starts by using the space reserved for shutdown', async () => {
    const { world, cluster } = createCluster(['broker,controller']);
    const { time } = world;
    const [node] = cluster.nodes;
    if (node === undefined) throw new Error('expected a node');
    node.start();
    await time.advance(3_000);
    const opening = openClient(cluster.clientRuntime('c'), { brokers: cluster.addresses });
    const client = await time.complete(opening, 30_000);
    const topic = { name: 't', partitions: 1, replicationFactor: 1 };
    await time.complete(client.admin.createTopic(topic), 30_000);
    const producer = client.producer({ acks: 'all' });
    for (let sent = 0; sent < 3; sent++)
      await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
    const topicId = cluster.partitions()[0]?.topic.topicId;
    node.kill();
    flipBit(node.disk, `/data/logs/${topicId}-0/00000000000000000000.log`, 8 * 30);
    node.disk.capacityBytes = node.disk.usedBytes;
    node.start();
    await time.advance(5_000);
    expect(node.running).toBeDefined();
  });
});
