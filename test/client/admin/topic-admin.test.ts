import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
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
