import { afterEach, beforeEach, describe, expect, expectTypeOf, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import {
  type Admin,
  connect,
  type TopicConfig,
  type TopicInfo,
  type TopicSpec,
} from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let hw: Client;
beforeEach(async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 2);
  hw = await cluster.connect();
});
afterEach(() => cluster.close());

const deleteError = (topic: string, partition: number, maxMs?: number) =>
  cluster.run(rejection(hw.admin.deleteRecords({ topic, partition, before: 5n })), maxMs);

describe('Admin.deleteRecords', () => {
  it('fails immediately for an unknown topic or partition', async () => {
    expect(await deleteError('orders', 2, 1_000)).toMatchObject({
      code: 'UNKNOWN_PARTITION',
      message: 'topic "orders" has partitions 0 to 1, not 2',
    });
    expect(await deleteError('nothing', 0, 1_000)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  });

  it('reports a leaderless partition as LEADER_NOT_AVAILABLE, not as a timeout', async () => {
    const topic = cluster.topics.get('orders');
    if (topic !== undefined) cluster.elect(topic, 0, undefined);
    await cluster.run(hw.admin.listTopics());
    expect(await deleteError('orders', 0)).toMatchObject({
      code: 'LEADER_NOT_AVAILABLE',
      message: 'orders/0 has no leader',
    });
  });

  it('stops waiting for a leader when the topic is deleted and recreated', async () => {
    const topic = cluster.createTopic('brief');
    cluster.elect(topic, 0, undefined);
    await cluster.time.advance(10);
    const before = { topic: 'brief', partition: 0, before: 0n };
    const failure = rejection(hw.admin.deleteRecords(before));
    await cluster.time.advance(100);
    cluster.topics.delete('brief');
    cluster.createTopic('brief');
    expect(await cluster.run(failure, 2_000)).toMatchObject({
      code: 'UNKNOWN_TOPIC',
      message: 'topic "brief" was deleted',
    });
  });
});

describe('topic settings', () => {
  it('compile only with a known name and a value of its type', () => {
    expectTypeOf<NonNullable<TopicSpec['config']>>().toEqualTypeOf<TopicConfig>();
    expectTypeOf<Admin['alterTopic']>().parameter(1).toEqualTypeOf<TopicConfig>();
    expectTypeOf<'retention.ms' | 'compression.type'>().toExtend<keyof TopicConfig>();
    expectTypeOf<'retention.msec'>().not.toExtend<keyof TopicConfig>();
    expectTypeOf<1 | 1n | '-1' | undefined>().toExtend<TopicConfig['retention.ms']>();
    expectTypeOf<'7d' | '1h30m' | '250ms'>().toExtend<TopicConfig['retention.ms']>();
    expectTypeOf<'a week'>().not.toExtend<TopicConfig['retention.ms']>();
    expectTypeOf<'compacted'>().not.toExtend<TopicConfig['cleanup.policy']>();
    expectTypeOf<'all'>().not.toExtend<TopicConfig['semi.sync.replicas']>();
    expectTypeOf<TopicConfig['preallocate']>().toEqualTypeOf<boolean | `${boolean}` | undefined>();
    expectTypeOf<Record<string, string>>().toExtend<TopicConfig>();
  });

  it('are described with types that can be passed to createTopic', () => {
    type Described = TopicInfo['config'];
    expectTypeOf<Described['retention.ms']>().toEqualTypeOf<number>();
    expectTypeOf<Described['flush']>().toEqualTypeOf<'ack' | 'os'>();
    expectTypeOf<Described['remote.storage.enable']>().toEqualTypeOf<boolean>();
    expectTypeOf<Described['semi.sync.replicas']>().toEqualTypeOf<number | 'majority'>();
    expectTypeOf<Described['flush.ms']>().toEqualTypeOf<number | undefined>();
    expectTypeOf<Described>().toExtend<TopicConfig>();
  });

  it('come back parsed after they are set, reset and copied to another topic', async () => {
    await using nodes = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: nodes.brokers });
    const { admin } = client;
    await admin.createTopic({
      name: 'prices',
      config: {
        'retention.ms': 2n ** 63n - 1n,
        'guard.lock': '7',
        flush: 'os',
        'segment.ms': undefined,
      },
    });
    await admin.alterTopic('prices', { 'min.cleanable.dirty.ratio': '0.25', flush: undefined });

    const explicit = {
      'retention.ms': Number.MAX_SAFE_INTEGER,
      'guard.lock': '7',
      'min.cleanable.dirty.ratio': 0.25,
    };
    const listed = await admin.listTopics();
    expect(listed.find(({ name }) => name === 'prices')?.config).toEqual(explicit);
    const { config } = await admin.describeTopic('prices');
    expect(config).toMatchObject({
      ...explicit,
      flush: 'ack',
      'remote.storage.enable': false,
      'semi.sync.replicas': 'majority',
    });

    await admin.createTopic({ name: 'copy', config });
    expect((await admin.describeTopic('copy')).config).toEqual(config);
  });
});
