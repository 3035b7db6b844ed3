import { describe, expect, it } from 'vitest';
import { connect } from '../../../client/index.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { liveHeapBytes } from '../../support/live-heap.ts';

describe('offset commits by non-members', () => {
  it('rejects a commit for a partition that does not exist, or with a generation', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
    const [broker = ''] = cluster.brokers;
    const channel = new GrpcConnector({ clock: nodeClock }).connect(broker, 'test');
    const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
    const offsets = [0, 7].map((number) => ({
      ...{ topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(number) },
      ...{ position, metadata: '' },
    }));
    const commit = { group: 'billing', memberId: '', generation: 0, offsets };
    const { results } = await channel.unary(groupService.commitOffsets, commit, {
      timeoutMs: 30_000,
    });
    const stale = await channel.unary(
      groupService.commitOffsets,
      { ...commit, generation: 1 },
      { timeoutMs: 30_000 },
    );
    await channel.close();
    expect(stale.results[0]?.failure?.code).toBe('UNKNOWN_MEMBER');
    expect(results.map(({ failure }) => failure?.code)).toEqual([undefined, 'UNKNOWN_PARTITION']);
    const { partitions } = await client.groups.describe('billing');
    expect(partitions.map(({ partition }) => partition)).toEqual([0]);
  });

  it('rejects a commit without a position', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
    const channel = new GrpcConnector({ clock: nodeClock }).connect(
      cluster.brokers[0] ?? '',
      'test',
    );
    const target = { topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(0) };
    const commit = {
      group: 'billing',
      memberId: '',
      generation: 0,
      offsets: [{ ...target, metadata: '' }],
    };
    const { results } = await channel.unary(groupService.commitOffsets, commit, {
      timeoutMs: 30_000,
    });
    await channel.close();
    expect(results[0]?.failure).toMatchObject({
      code: 'INVALID_REQUEST',
      message: 'the commit has no position; expected the offset of the next record to process',
    });
  });

  it('hides the offsets of a deleted topic, even after it is recreated', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    const create = (name: string) =>
      client.admin.createTopic({ name, partitions: 1, replicationFactor: 1 });
    const committedTopics = async () =>
      (await client.groups.describe('billing')).partitions.map(({ topic }) => topic);
    for (const topic of ['orders', 'refunds']) {
      await create(topic);
      await client.groups.reset('billing', { topic, to: 'earliest' });
    }
    await client.admin.deleteTopic('orders');
    expect(await committedTopics()).toEqual(['refunds']);
    await create('orders');
    expect(await committedTopics()).toEqual(['refunds']);
  });

  it('do not keep oversized commit metadata in memory after truncating it', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
    const channel = new GrpcConnector({ clock: nodeClock }).connect(
      cluster.brokers[0] ?? '',
      'test',
    );
    const target = { topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(0) };
    const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
    const offsets = [{ ...target, position, metadata: 'n'.repeat(500_000) }];
    const before = liveHeapBytes();
    for (let at = 0; at < 60; at++) {
      const commit = { group: `group-${at}`, memberId: '', generation: 0, offsets };
      const { results } = await channel.unary(groupService.commitOffsets, commit, {
        timeoutMs: 30_000,
      });
      expect(results.map(({ failure }) => failure)).toEqual([undefined]);
    }
    await channel.close();
    expect(liveHeapBytes() - before).toBeLessThan(10e6);
  });
});
