import { afterEach, describe, expect, it } from 'vitest';
import type { ProducerRetry } from '../../../client/index.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const values = (topic: FakeTopic) => topic.partitions[0]?.values() ?? [];

function sendAll(
  producer: { send(record: { topic: string; value: string }): Promise<unknown> },
  from: number,
  to: number,
): Promise<unknown>[] {
  return Array.from({ length: to - from }, (_, n) =>
    producer.send({ topic: 'orders', value: String(from + n) }),
  );
}

const numbers = (to: number) => Array.from({ length: to }, (_, n) => String(n));

describe('when the leader', () => {
  it('is killed, records go to the next one, once and in order', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const retries: ProducerRetry[] = [];
    const producer = hw.producer({ onRetry: (retry) => retries.push(retry) });
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    expect(retries).toEqual([]);
    const sends = sendAll(producer, 5, 10);
    await cluster.time.advance(0.3);
    cluster.network.crash('b1', true);
    cluster.brokers.delete(nodeId(1));
    sends.push(...sendAll(producer, 10, 15));
    await cluster.time.advance(400);
    cluster.elect(topic, 0, 2);
    await cluster.run(Promise.all(sends), 200);
    expect(values(topic)).toEqual(numbers(15));
    const why = { code: 'CONNECTION_LOST', outcome: 'maybe-written' };
    expect(retries[0]).toMatchObject({ topic: 'orders', partition: 0, error: why });
  });

  it('falls silent, a producer says that another has given their connection up', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const told = new Set<string>();
    const onRetry = ({ error }: ProducerRetry) => told.add(error.message);
    const options = { onRetry, deliveryTimeoutMs: 5_000 };
    const [first, second] = [hw.producer(options), hw.producer(options)];
    await cluster.run(Promise.all([...sendAll(first, 0, 1), ...sendAll(second, 0, 1)]));
    cluster.network.hold('b1', 'client');
    const sends = sendAll(first, 1, 2);
    await cluster.time.advance(500);
    await cluster.run(Promise.allSettled([...sends, ...sendAll(second, 1, 2)]));
    expect([...told]).toEqual([
      'b1:9092: it does not answer',
      'b1:9092: the connection was given up',
    ]);
  });

  it('was gone before anything was sent, those who wait are told that, and the error says it', async () => {
    cluster = new FakeCluster();
    cluster.elect(cluster.createTopic('orders'), 0, undefined);
    const hw = await cluster.connect();
    const retries: ProducerRetry[] = [];
    const onRetry = (retry: ProducerRetry) => retries.push(retry);
    const producer = hw.producer({ onRetry, deliveryTimeoutMs: 5_000 });
    const error = await cluster.run(rejection(producer.send({ topic: 'orders', value: 'v' })));
    expect(error.message).toContain('the partition has no leader');
    expect(error.outcome).toBe('not-written');
    expect(retries[0]).toMatchObject({ partition: 0, error: { code: 'LEADER_NOT_AVAILABLE' } });
  });

  it.each([
    [
      'throws',
      (): void => {
        throw new Error('of the listener');
      },
    ],
    ['rejects with', () => Promise.reject(new Error('of the listener'))],
  ])('is gone, what a listener %s becomes a warning, and records go on', async (_, onRetry) => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    cluster.elect(topic, 0, undefined);
    const hw = await cluster.connect();
    const sent = hw.producer({ onRetry }).send({ topic: 'orders', value: 'v' });
    await cluster.time.advance(1_000);
    cluster.elect(topic, 0, 2);
    expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
    expect(cluster.warnings).toEqual([
      'HIGHWATER_ON_RETRY_FAILED: onRetry of a producer failed: Error: of the listener',
    ]);
  });

  it('stands still, records without a key go past it', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 6);
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    cluster.hang(1);
    let acknowledged = 0;
    const sends: Promise<unknown>[] = [];
    for (let turn = 0; turn < 40; turn++) {
      const sent = producer.send({ topic: 'orders', value: String(5 + turn) });
      sends.push(sent.then(() => acknowledged++));
      await cluster.time.advance(10);
    }
    // One record for each of its two partitions is what it takes to know.
    expect(acknowledged).toBeGreaterThanOrEqual(38);
    for (const partition of [0, 3]) cluster.elect(topic, partition, 2);
    await cluster.run(Promise.all(sends), 3_000);
    const all = topic.partitions.flatMap((partition) => partition.values());
    expect(
      all
        .map(Number)
        .sort((a, b) => a - b)
        .map(String),
    ).toEqual(numbers(45));
  });

  it('hangs and another is elected, what was on its way is sent again at once', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    cluster.hang(1);
    const sends = sendAll(producer, 5, 10);
    await cluster.time.advance(1_000);
    cluster.elect(topic, 0, 2);
    await cluster.run(Promise.all(sends), 3_000);
    expect(values(topic)).toEqual(numbers(10));
  });

  it('hangs while more and more is sent to it, the client hears of the next one in time', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 40);
    for (const partition of topic.partitions) partition.elect(nodeId(1));
    const hw = await cluster.connect({ brokers: ['b1:9092'] });
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders' }));
    cluster.hang(1);
    for (const partition of topic.partitions) partition.elect(nodeId(2));
    cluster.changed();
    const sends: Promise<unknown>[] = [];
    for (let partition = 0; partition < 40; partition++) {
      sends.push(producer.send({ topic: 'orders', partition }));
      await cluster.time.advance(100);
    }
    await cluster.run(Promise.all(sends), 100);
  });

  it('is hung for this client alone, the connection is given up and the next one serves', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    cluster.hang(1);
    const sends = sendAll(producer, 5, 10);
    await cluster.time.advance(5_000);
    cluster.network.release('client', 'b1');
    cluster.network.release('b1', 'client');
    await cluster.run(Promise.all(sends), 5_000);
    expect(values(topic)).toEqual(numbers(10));
  });

  it('is given up while the stream to it is full, the next connection serves', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders', 4);
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    cluster.hang(1);
    const value = Buffer.alloc(limits.targetRpcMessageBytes);
    const count = (2 * limits.maxRpcStreamBufferBytes) / value.length;
    const sends = Array.from({ length: count }, (_, n) =>
      producer.send({ topic: 'orders', partition: n % 4, value }),
    );
    await cluster.time.advance(5_000);
    cluster.unhang(1);
    await cluster.run(Promise.all(sends), 5_000);
    expect(topic.partitions.flatMap((partition) => partition.values())).toHaveLength(1 + count);
  });

  it('is only slow to acknowledge, it is left in peace', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const [partition] = topic.partitions;
    const hw = await cluster.connect();
    const producer = hw.producer();
    if (partition !== undefined) partition.isAckHeld = true;
    const sends = sendAll(producer, 0, 3);
    await cluster.time.advance(20_000);
    partition?.releaseAcks();
    await cluster.run(Promise.all(sends), 100);
    expect(values(topic)).toEqual(numbers(3));
    expect(cluster.brokers.get(nodeId(1))?.requests).toBe(1);
  });

  it('says that it leads no more, the metadata decides who is asked', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 2)));
    topic.partitions[0]?.elect(nodeId(3));
    const sends = sendAll(producer, 2, 4);
    await cluster.time.advance(300);
    cluster.changed();
    await cluster.run(Promise.all(sends), 300);
    expect(values(topic)).toEqual(numbers(4));
  });

  it('is gone and has taken records with it, the uncertain ones fail and later ones go on', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const [partition] = topic.partitions;
    const hw = await cluster.connect();
    const producer = hw.producer({ acks: 'leader' });
    await cluster.run(Promise.all(sendAll(producer, 0, 2)));
    if (partition !== undefined) partition.isAckHeld = true;
    const lost = sendAll(producer, 2, 4).map((send) => rejection(send));
    await cluster.time.advance(50);
    if (partition !== undefined) partition.isAckHeld = false;
    cluster.elect(topic, 0, 2, 2);
    const errors = await cluster.run(Promise.all(lost), 5_000);
    for (const error of errors) expect(error.outcome).toBe('maybe-written');
    for (const error of errors) expect(error.message).toContain('it is not sent again');
    await cluster.run(Promise.all(sendAll(producer, 4, 6)), 5_000);
    expect(values(topic)).toEqual(['4', '5']);
  });

  it('refuses for a while, every record waits and none is lost, doubled or late', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    topic.partitions[0]?.produceErrors.push(
      'NOT_ENOUGH_REPLICAS',
      'NOT_ENOUGH_REPLICAS',
      'LEASE_LOST',
    );
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 20)), 5_000);
    expect(values(topic)).toEqual(numbers(20));
  });
});
