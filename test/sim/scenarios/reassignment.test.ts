import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { moveAwayAndBack, movedRecordCount } from './replicated-topic.ts';
import { connectClient, createCluster, startCluster, writeSteadily } from './setup.ts';

describe('a blocked reassignment', { tags: 'slow' }, () => {
  const partition = { topic: 't', partition: 0 };

  /** Creates a partition on brokers 2 to 4, long before the first periodic leader balancing. */
  async function clusterWith(replicas: readonly number[], config = {}) {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 5_000);
    await run(client.admin.createTopic({ name: 't', assignment: [replicas], config }));
    const replicasSoon = async () => {
      await time.advance(1_500);
      return cluster.partitions()[0]?.state.replicas;
    };
    return { cluster, client, admin: client.admin, run, replicasSoon };
  }

  it.each([
    ['min.insync.replicas', 'all', {}],
    ['semi.sync.replicas', 'semi-sync', { 'min.insync.replicas': 1 }],
  ] as const)('resumes immediately when %s is lowered', async (setting, acks, config) => {
    const { cluster, client, admin, run, replicasSoon } = await clusterWith([2, 3, 4], config);
    const producer = client.producer({ acks });
    await run(producer.send({ topic: 't', value: 'v' }));
    cluster.node(3)?.kill();
    await replicasSoon();
    await run(admin.reassignPartition(partition, [2, 3]));
    expect(await replicasSoon()).toEqual([2, 3, 4]);
    await run(admin.alterTopic('t', { [setting]: 1 }));
    expect(await replicasSoon()).toEqual([2, 3]);
  });

  it('resumes immediately when its new leader is no longer drained', async () => {
    const { admin, run, replicasSoon } = await clusterWith([2]);
    await run(admin.drainBroker(3));
    await run(admin.reassignPartition(partition, [3]));
    expect(await replicasSoon()).toEqual([3, 2]);
    await run(admin.drainBroker(3, { undo: true }));
    expect(await replicasSoon()).toEqual([3]);
  });
});

describe('a replica that cannot be removed until the target replicas are in sync', {
  tags: 'slow',
}, () => {
  it.each([
    { acks: 'all', minimum: '2', target: [2, 3], down: [3] },
    { acks: 'all', minimum: '2', target: [2, 3, 5], down: [2, 3] },
    { acks: 'semi-sync', minimum: '1', target: [2, 3], down: [3] },
  ] as const)(
    'still counts towards acks=$acks during a reassignment to $target, even after a restart',
    async ({ acks, minimum, target, down }) => {
      const { world, cluster, client } = await startCluster(
        ['controller', 'broker', 'broker', 'broker', 'broker'],
        2_000,
      );
      const { time } = world;
      const run = <Value>(promise: Promise<Value>) => time.complete(promise, 200_000);
      const write = () => run(client.producer({ acks }).send({ topic: 't', value: 'v' }));
      const config = { 'min.insync.replicas': minimum };
      await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
      await write();
      for (const id of down) cluster.node(id)?.kill();
      await time.advance(1_500);
      await run(client.admin.reassignPartition({ topic: 't', partition: 0 }, target));
      await time.advance(1_500);
      await write();

      cluster.node(4)?.restart();
      await time.advance(3_000);
      expect(await write()).toMatchObject({ offset: 2n });
      expect(await run(client.admin.listReassignments())).toMatchObject([{ waitingFor: down }]);

      for (const id of down) cluster.node(id)?.start();
      await time.advance(3_000);
      expect(cluster.partitions()[0]?.state).toMatchObject({ replicas: target, removing: [] });
    },
  );
});

describe('a reassignment throttled below the write rate', { tags: 'slow' }, () => {
  it.each(['link', 'leader'])(
    'completes although it loses its %s every few seconds',
    async (lost) => {
      const settings = { 'reassignment-bytes-per-second': '100000' };
      const roles = ['broker,controller', 'broker', 'broker'] as const;
      const { world, cluster } = createCluster(roles, { settings });
      const { time, network } = world;
      for (const node of cluster.nodes) node.start();
      await time.advance(2_000);
      const client = await time.complete(connectClient(cluster), 30_000);
      await time.complete(client.admin.createTopic({ name: 't', assignment: [[1, 2]] }), 30_000);
      writeSteadily(world, client, 't', 200);
      await time.advance(4_000);
      const partition = { topic: 't', partition: 0 };
      await time.complete(client.admin.reassignPartition(partition, [1, 2, 3]), 30_000);
      const state = () => cluster.partitions()[0]?.state;
      let times = 0;
      for (; times < 10 && state()?.isr.length === 2; times++) {
        if (lost === 'link') network.lose(nodeId(1), nodeId(3));
        else
          await time.complete(
            client.admin.electLeader(partition, { leader: 2 - (times % 2) }),
            30_000,
          );
        await time.advance(3_000);
      }
      expect(state()?.isr).toHaveLength(3);
      // The initial backlog must still be throttled.
      expect(times).toBeGreaterThan(2);
    },
  );
});

describe('a reassignment throttled below the retention rate', { tags: 'slow' }, () => {
  it('completes although the log start offset overtakes the new replica', async () => {
    const settings = { 'reassignment-bytes-per-second': '200000', 'retention-check-ms': '500' };
    const { world, cluster } = createCluster(['broker,controller', 'broker'], {
      settings,
    });
    const { time } = world;
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await time.complete(connectClient(cluster), 30_000);
    const config = { 'segment.bytes': '500000', 'retention.bytes': '3000000' } as const;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[1]], config }), 30_000);
    writeSteadily(world, client, 't', 100);
    await time.advance(3_000);
    await time.complete(
      client.admin.reassignPartition({ topic: 't', partition: 0 }, [1, 2]),
      30_000,
    );
    const isr = () => cluster.partitions()[0]?.state.isr;
    await time.runUntil(() => isr()?.length === 2, 30_000);
    expect(isr()).toEqual([1, 2]);
  });
});

describe('a broker that learns late that its replica was removed and added back', {
  tags: 'slow',
}, () => {
  it('does not join the ISR with the log it is about to delete', async () => {
    expect(await moveAwayAndBack()).toEqual({
      ends: [movedRecordCount, movedRecordCount],
      isWhole: true,
    });
  });
});
