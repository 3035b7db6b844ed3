import { afterEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** The broker that the client follows. */
const followed = () =>
  [...cluster.brokers.values()].filter((broker) => broker.watcherCount > 0).map((one) => one.id);

describe('a client', () => {
  it('connects if any one of its addresses answers', async () => {
    cluster = new FakeCluster();
    cluster.hang(1);
    const brokers = ['b1:9092', 'nowhere:1', 'b2:9092'];
    const hw = await cluster.connect({ brokers });
    expect(followed()).toContain(nodeId(2));
    await cluster.run(hw.close());
  });

  it('connects to a cluster on the other side of the world', async () => {
    cluster = new FakeCluster();
    cluster.latencyMs = 300;
    const hw = await cluster.connect();
    expect(followed()).toHaveLength(1);
    await cluster.run(hw.close());
  });

  it('says which addresses it tried when none answers', async () => {
    cluster = new FakeCluster();
    const opened = cluster.connect({
      brokers: ['nowhere:1', 'nowhere:2'],
      connectTimeoutMs: 1_000,
    });
    const error = await rejection(opened);
    expect(error).toMatchObject({ code: 'CONNECTION_LOST', outcome: 'not-written' });
    expect(error.message).toContain('nowhere:1, nowhere:2');
  });

  it('learns a topic of any size', async () => {
    cluster = new FakeCluster();
    const { topicId } = cluster.createTopic('orders', 20_001);
    const hw = await cluster.connect();
    expect(await cluster.run(hw.admin.listTopics())).toMatchObject([{ topicId }]);
  });

  it('leaves a broker that says that it is stale', async () => {
    cluster = new FakeCluster();
    await cluster.connect();
    const [before] = followed();
    const broker = [...cluster.brokers.values()].find((one) => one.id === before);
    broker?.pushStaleMetadata();
    await cluster.time.advance(10);
    expect(followed()).toHaveLength(1);
    expect(followed()).not.toContain(before);
  });

  it('follows another broker when the one that it follows dies, and hears what comes', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const [before] = followed();
    cluster.network.crash(`b${before}`, true);
    cluster.brokers.delete(nodeId(Number(before)));
    await cluster.time.advance(50);
    cluster.createTopic('orders');
    await cluster.time.advance(10);
    const names = (await cluster.run(hw.admin.listTopics())).map((topic) => topic.name);
    expect(names).toEqual(['orders']);
  });

  it('in trouble asks the broker that it follows, and leaves it if it is silent', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect({ brokers: ['b3:9092'] });
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: '0' }));
    cluster.hang(3);
    cluster.elect(topic, 0, 2);
    // The client cannot have heard of the election; the old leader's refusal makes it ask.
    await cluster.run(producer.send({ topic: 'orders', value: '1' }), 3_000);
    expect(topic.partitions[0]?.values()).toEqual(['0', '1']);
  });

  it('on a slow link does not give up the connection under each call, and is quick again on a fast one', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    cluster.latencyMs = 1_100;
    await cluster.run(hw.admin.describeCluster(), 30_000);
    for (let calls = 0; calls < 20; calls++)
      await cluster.run(hw.admin.describeCluster({ timeoutMs: 3_000 }));
    cluster.latencyMs = 1;
    await cluster.time.advance(60_000);
    for (const id of followed()) cluster.hang(id);
    await cluster.run(hw.admin.describeCluster({ timeoutMs: 3_000 }));
  });

  it('from far away forgets its slowest answer, though the later ones are not quick', async () => {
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
    for (const id of followed()) cluster.hang(id);
    await cluster.run(hw.admin.describeCluster({ timeoutMs: 6_000 }));
  });

  it('does not take a stall of its own for a slow link', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const [before = 0] = followed();
    cluster.hang(before);
    const described = hw.admin.describeCluster();
    await cluster.time.advance(1_100);
    cluster.clientClock.pause();
    cluster.unhang(before);
    await cluster.time.advance(5_000);
    cluster.clientClock.resume();
    await cluster.run(described);
    await cluster.time.advance(100);
    for (const id of followed()) cluster.hang(id);
    await cluster.run(hw.admin.describeCluster({ timeoutMs: 3_000 }));
  });

  it('sees a topic as soon as it has created it', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    await cluster.run(hw.admin.createTopic({ name: 'orders', partitions: 4 }));
    const [listed] = await cluster.run(hw.admin.listTopics());
    expect(listed).toMatchObject({ name: 'orders', partitions: 4, offline: 0 });
  });

  it('believes nothing that another cluster tells it at the same addresses', async () => {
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

  it('always closes, however often, and refuses what comes later', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    for (let id = 1; id <= 3; id++) cluster.hang(id);
    await cluster.run(Promise.all([hw.close(), hw.close()]), 1_000);
    expect(() => hw.producer()).toThrowError(/closed/);
  });
});
