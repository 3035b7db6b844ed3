import { afterEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

/** The brokers that serve a metadata stream. */
const watchedBrokers = () =>
  [...cluster.brokers.values()]
    .filter((broker) => broker.watcherCount > 0)
    .map((candidate) => candidate.id);

describe('MetadataWatcher', () => {
  it('connects if any bootstrap address responds', async () => {
    cluster = new FakeCluster();
    cluster.hang(1);
    const brokers = ['b1:9092', 'nowhere:1', 'b2:9092'];
    const hw = await cluster.connect({ brokers });
    expect(watchedBrokers()).toContain(nodeId(2));
    await cluster.run(hw.close());
  });

  it('connects over a link with 300 ms of latency', async () => {
    cluster = new FakeCluster();
    cluster.latencyMs = 300;
    const hw = await cluster.connect();
    expect(watchedBrokers()).toHaveLength(1);
    await cluster.run(hw.close());
  });

  it('lists the bootstrap addresses in the error when none responds', async () => {
    cluster = new FakeCluster();
    const opened = cluster.connect({
      brokers: ['nowhere:1', 'nowhere:2'],
      connectTimeoutMs: 1_000,
    });
    const error = await rejection(opened);
    expect(error).toMatchObject({ code: 'CONNECTION_LOST', outcome: 'not-written' });
    expect(error.message).toContain('nowhere:1, nowhere:2');
  });

  it('receives a topic with more than 20,000 partitions', { tags: 'slow' }, async () => {
    cluster = new FakeCluster();
    const { topicId } = cluster.createTopic('orders', 20_001);
    const hw = await cluster.connect();
    expect(await cluster.run(hw.admin.listTopics())).toMatchObject([{ topicId }]);
  });

  it('switches away from a broker that reports stale metadata', async () => {
    cluster = new FakeCluster();
    await cluster.connect();
    const [before] = watchedBrokers();
    const broker = cluster.brokers.values().find((candidate) => candidate.id === before);
    broker?.pushStaleMetadata();
    await cluster.time.advance(10);
    expect(watchedBrokers()).toHaveLength(1);
    expect(watchedBrokers()).not.toContain(before);
  });

  it('keeps receiving updates after the watched broker crashes', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const [before] = watchedBrokers();
    cluster.network.crash(`b${before}`, true);
    cluster.brokers.delete(nodeId(Number(before)));
    await cluster.time.advance(50);
    cluster.createTopic('orders');
    await cluster.time.advance(10);
    const names = (await cluster.run(hw.admin.listTopics())).map((topic) => topic.name);
    expect(names).toEqual(['orders']);
  });

  it('switches away from a hung broker after a produce error', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect({ brokers: ['b3:9092'] });
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: '0' }));
    cluster.hang(3);
    cluster.elect(topic, 0, 2);
    // The client missed the election. The old leader's rejection makes it request metadata.
    await cluster.run(producer.send({ topic: 'orders', value: '1' }), 3_000);
    expect(topic.partitions[0]?.values()).toEqual(['0', '1']);
  });

  it('lengthens its timeout on a slow link and shortens it when the link recovers', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    cluster.latencyMs = 1_100;
    await cluster.run(hw.admin.describeCluster(), 30_000);
    for (let calls = 0; calls < 20; calls++)
      await cluster.run(hw.admin.describeCluster({ timeoutMs: 3_000 }));
    cluster.latencyMs = 1;
    await cluster.time.advance(60_000);
    for (const id of watchedBrokers()) cluster.hang(id);
    await cluster.run(hw.admin.describeCluster({ timeoutMs: 3_000 }));
  });

  it('shortens its broker timeout when latency drops from very high to moderately high', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    cluster.latencyMs = 1_100;
    const hw = await cluster.connect({ connectTimeoutMs: 60_000 });
    const producer = hw.producer();
    cluster.latencyMs = 400;
    for (let sends = 0; sends < 60; sends++) {
      await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
      await cluster.time.advance(1_000);
    }
    for (const id of watchedBrokers()) cluster.hang(id);
    await cluster.run(hw.admin.describeCluster({ timeoutMs: 6_000 }));
  });

  it('does not mistake a stall of the client process for a slow link', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const [before = 0] = watchedBrokers();
    cluster.hang(before);
    const described = hw.admin.describeCluster();
    await cluster.time.advance(1_100);
    cluster.clientClock.pause();
    cluster.unhang(before);
    await cluster.time.advance(5_000);
    cluster.clientClock.resume();
    await cluster.run(described);
    await cluster.time.advance(100);
    for (const id of watchedBrokers()) cluster.hang(id);
    await cluster.run(hw.admin.describeCluster({ timeoutMs: 3_000 }));
  });

  it('shows a topic as soon as createTopic resolves', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    await cluster.run(hw.admin.createTopic({ name: 'orders', partitions: 4 }));
    const [listed] = await cluster.run(hw.admin.listTopics());
    expect(listed).toMatchObject({ name: 'orders', partitions: 4, offline: 0 });
  });

  it('ignores metadata from a different cluster at the same addresses', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const own = cluster.clusterId;
    cluster.clusterId = '22222222-2222-4222-8222-222222222222';
    cluster.createTopic('orders');
    await cluster.time.advance(100);
    const producer = hw.producer({ deliveryTimeoutMs: 1_000 });
    await cluster.run(rejection(producer.send({ topic: 'orders', value: 'astray' })));
    cluster.clusterId = own;
    await cluster.time.advance(2_000);
    await cluster.run(producer.send({ topic: 'orders', value: 'at home' }));
    expect(cluster.topics.get('orders')?.partitions[0]?.values()).toEqual(['at home']);
  });
});
