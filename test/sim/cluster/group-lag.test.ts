/** The lag of a group, where the replica on its coordinator's node is not as the leader wrote it. */
import { expect, it } from 'vitest';
import { coordinatorPartition } from '../../../broker/coordinator/runtime/coordinator-runtime.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { startCluster } from '../scenarios/setup.ts';

it('is not taken from a replica that has fallen behind', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const describe = async () => {
    await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3 });
    await client.groups.reset('g', { topic: 't', to: 'earliest' });
    const shards = cluster.partitions().filter(({ topic }) => topic.name === groupsTopic);
    const coordinator = shards.find(
      ({ topic, state }) => state.partition === coordinatorPartition('g', topic),
    )?.state.leader;
    const leader = cluster.brokers.find(({ id }) => id !== coordinator)?.id;
    if (coordinator === undefined || leader === undefined) throw new Error('there is a group');
    await client.admin.elect({ topic: 't', partition: 0 }, { leader });
    world.network.cut(leader, coordinator);
    // Acknowledged once the coordinator's node has left the in-sync set.
    await client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
    await world.sleep(1_000);
    return client.groups.describe('g');
  };
  const { partitions } = await world.time.complete(describe(), 120_000);
  expect(partitions).toMatchObject([{ committed: 0n, highWatermark: 1n, lagRecords: 1n }]);
});

it('in milliseconds counts from when a deleted key was written, not from when its mark may go', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const describe = async () => {
    const config = {
      'cleanup.policy': 'compact',
      'segment.ms': 1_000,
      'min.cleanable.dirty.ratio': 0,
    };
    await client.admin.createTopic({ name: 't', partitions: 1, config });
    await client.groups.reset('g', { topic: 't', to: 'earliest' });
    const producer = client.producer();
    await producer.send({ topic: 't', key: 'deleted', value: null });
    await world.sleep(2_000);
    // It seals the segment, which is compacted meanwhile.
    await producer.send({ topic: 't', key: 'kept', value: 'v' });
    await world.sleep(20_000);
    // Its memory still has the batch as it was written.
    for (const broker of cluster.brokers) broker.restart();
    await world.sleep(3_000);
    return client.groups.describe('g');
  };
  const { partitions } = await world.time.complete(describe(), 120_000);
  expect(partitions[0]?.lagMs).toBeGreaterThanOrEqual(25_000);
});
