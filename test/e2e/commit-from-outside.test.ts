/** Goal: who places a group by hand hears of a partition that there is not, and the group keeps nothing of it. */

import { expect, test } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { connect } from '../../client/index.ts';
import { groupService } from '../../proto/generated/highwater/v1/group.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import { GrpcConnector } from '../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { liveHeapBytes } from '../support/live-heap.ts';

test('a commit from outside a group is refused where the topic has no such partition', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
  const [broker = ''] = cluster.brokers;
  const channel = new GrpcConnector({ clock: nodeClock }).connect(broker, 'test');
  const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
  const offsets = [0, 7].map((number) => ({
    ...{ topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(number) },
    ...{ position, note: '' },
  }));
  const commit = { group: 'billing', member: '', generation: 0, offsets };
  const { results } = await channel.unary(groupService.commitOffsets, commit, {
    deadlineMs: 5_000,
  });
  await channel.close();
  expect(results.map(({ failure }) => failure?.code)).toEqual([undefined, 'UNKNOWN_PARTITION']);
  const { partitions } = await client.groups.describe('billing');
  expect(partitions.map(({ partition }) => partition)).toEqual([0]);
});

test('a commit without a position is told what it lacks', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
  const channel = new GrpcConnector({ clock: nodeClock }).connect(cluster.brokers[0] ?? '', 'test');
  const place = { topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(0) };
  const commit = { group: 'billing', member: '', generation: 0, offsets: [{ ...place, note: '' }] };
  const { results } = await channel.unary(groupService.commitOffsets, commit, {
    deadlineMs: 5_000,
  });
  await channel.close();
  expect(results[0]?.failure).toMatchObject({
    code: 'INVALID_REQUEST',
    message: 'no position: expected that of the next record to handle',
  });
});

test('a group tells nothing of a topic that was deleted, also once another has its name', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  const create = (name: string) =>
    client.admin.createTopic({ name, partitions: 1, replicationFactor: 1 });
  const told = async () =>
    (await client.groups.describe('billing')).partitions.map(({ topic }) => topic);
  for (const topic of ['orders', 'refunds']) {
    await create(topic);
    await client.groups.reset('billing', { topic, to: 'earliest' });
  }
  await client.admin.deleteTopic('orders');
  expect(await told()).toEqual(['refunds']);
  await create('orders');
  expect(await told()).toEqual(['refunds']);
});

test('of a note that is cut the node keeps no more than is left', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
  const channel = new GrpcConnector({ clock: nodeClock }).connect(cluster.brokers[0] ?? '', 'test');
  const place = { topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(0) };
  const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
  const offsets = [{ ...place, position, note: 'n'.repeat(500_000) }];
  const before = liveHeapBytes();
  for (let at = 0; at < 60; at++) {
    const commit = { group: `group-${at}`, member: '', generation: 0, offsets };
    const { results } = await channel.unary(groupService.commitOffsets, commit, {
      deadlineMs: 5_000,
    });
    expect(results.map(({ failure }) => failure)).toEqual([undefined]);
  }
  await channel.close();
  expect(liveHeapBytes() - before).toBeLessThan(10e6);
});
