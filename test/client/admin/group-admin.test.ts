import { afterEach, describe, expect, it } from 'vitest';
import type { GroupReset } from '../../../client/admin/group-admin.ts';
import { connect } from '../../../client/connect.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

describe('GroupAdmin.list', () => {
  it('pages through more groups than fit in one response, in order and without duplicates', {
    tags: 'slow',
  }, async () => {
    const cluster = new FakeCluster(2);
    const count = Math.ceil(limits.maxRpcMessageBytes / limits.maxClientIdBytes);
    const names = Array.from({ length: count }, (_, index) =>
      String(100_000 + index).padEnd(limits.maxClientIdBytes, 'x'),
    );
    cluster.listed.set(
      1,
      names.filter((_, index) => index % 1_000 !== 0),
    );
    cluster.listed.set(
      2,
      names.filter((_, index) => index % 1_000 === 0),
    );
    const hw = await cluster.connect();
    const groups = await cluster.run(hw.groups.list());
    expect(groups.length).toBe(count);
    expect(groups.findIndex(({ group }, index) => group !== names[index])).toBe(-1);
    await cluster.close();
  });

  it('gets at most maxGroups per ListGroups response, or all groups if it is 0', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    for (const group of 'cab')
      await client.groups.reset(group, { topic: 'orders', to: 'earliest' });
    await client.groups.list(); // Waits until all coordinators have loaded.
    const channel = new GrpcConnector({ clock: nodeClock }).connect(
      cluster.brokers[0] ?? '',
      'test',
    );
    const page = async (after: string, maxGroups: number) => {
      const request = { after, maxGroups };
      const response = await channel.unary(groupService.listGroups, request, {
        timeoutMs: 10_000,
      });
      return [response.groups.map(({ group }) => group).join(''), response.hasMore];
    };
    expect(await page('', 2)).toEqual(['ab', true]);
    expect(await page('a', 2)).toEqual(['bc', false]);
    expect(await page('', 0)).toEqual(['abc', false]);
    await channel.close();
  });
});

describe('GroupAdmin.describe', () => {
  it('reports lag for partitions that have no replica on the coordinator', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', assignment: [[1], [2], [3]] });
    const producer = client.producer();
    for (const partition of [0, 1, 2])
      for (const value of ['a', 'b', 'c'])
        await producer.send({ topic: 'orders', partition, value });
    await client.groups.reset('billing', { topic: 'orders', to: { offset: 1n } });
    const lags = async () =>
      (await client.groups.describe('billing')).partitions.map((partition) => partition.lagRecords);
    expect(await lags()).toEqual([2n, 2n, 2n]);
  });

  it('reports lag for a partition without a committed offset in an empty group', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 2 });
    await client.groups.reset('billing', { topic: 'orders', partition: 0, to: 'earliest' });
    await client.producer().send({ topic: 'orders', partition: 1, value: 'a' });
    expect((await client.groups.describe('billing')).partitions).toMatchObject([
      { partition: 0, committedOffset: 0n, lagRecords: 0n },
      { partition: 1, committedOffset: undefined, lagRecords: 1n },
    ]);
  });
});

describe('GroupAdmin.reset', () => {
  let cluster: FakeCluster;
  afterEach(() => cluster.close());

  it('rejects an out-of-range offset or unknown partition without committing anything', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const records = ['a', 'b', 'c'].map((value) => ({ topic: 'orders', partition: 1, value }));
    await cluster.run(producer.sendBatch(records));
    const reset = (to: GroupReset['to'], partition?: number) =>
      hw.groups.reset('billing', {
        topic: 'orders',
        to,
        ...(partition === undefined ? {} : { partition }),
      });

    const beyond = await cluster.run(rejection(reset({ offset: 4n }, 1)));
    expect(beyond.code).toBe('OFFSET_OUT_OF_RANGE');
    expect(beyond.message).toContain('offset 4 is out of range: orders/1 can be read from 0 to 3');
    // Without a partition, the offset must be valid in all of them.
    expect((await cluster.run(rejection(reset({ offset: 3n })))).message).toContain('orders/0');
    const unknown = await cluster.run(rejection(reset('earliest', 33)));
    expect(unknown.code).toBe('UNKNOWN_PARTITION');
    expect(unknown.message).toContain('partitions 0 to 1, not 33');
    expect(cluster.commits).toEqual([]);

    await cluster.run(reset({ offset: 3n }, 1));
    expect(cluster.commits).toEqual([3]);
  });

  it('keeps the initial partition count of the group, so that added partitions still count as new', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const reset = () => hw.groups.reset('billing', { topic: 'orders', to: 'latest' });
    const committedMetadata = () =>
      Array.from(cluster.committed.values(), ({ metadata }) => metadata);
    await cluster.run(reset());
    expect(committedMetadata()).toEqual(['began with 1 partitions']);
    cluster.grow(topic, 2);
    await cluster.time.advance(10);
    await cluster.run(reset());
    // The added partition must still count as new, so that it is read from its start.
    expect(committedMetadata()).toEqual(['began with 1 partitions', 'began with 1 partitions']);
  });

  it('honours timeoutMs when the partition has no leader', async () => {
    cluster = new FakeCluster();
    cluster.elect(cluster.createTopic('orders'), 0, undefined);
    const hw = await cluster.connect();
    const reset = { topic: 'orders', to: 'latest' } as const;
    const error = rejection(hw.groups.reset('billing', reset, { timeoutMs: 1_000 }));
    expect(await cluster.run(error, 2_500)).toMatchObject({ message: 'orders/0 has no leader' });
  });
});

describe('GroupAdmin.delete', () => {
  let cluster: FakeCluster;
  afterEach(() => cluster.close());

  it('succeeds when retried after a lost response, but fails for an unknown group', async () => {
    cluster = new FakeCluster();
    cluster.latencyMs = 20;
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    await cluster.run(hw.groups.reset('billing', { topic: 'orders', to: 'earliest' }));
    const deleted = hw.groups.delete('billing');
    while (cluster.committed.size > 0) await cluster.time.advance(1);
    cluster.network.disconnect('client', 'b1');
    await cluster.run(deleted);
    const unknown = await cluster.run(rejection(hw.groups.delete('billing')));
    expect(unknown.code).toBe('UNKNOWN_GROUP');
  });
});
