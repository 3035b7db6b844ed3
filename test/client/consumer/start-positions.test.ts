import { afterEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, numbers, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('a group starting from latest', () => {
  it('keeps its start position for the next member even if no record was committed', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const options = { group: 'billing', topics: ['orders'], from: 'latest' } as const;
    const first = hw.consumer(options);
    await cluster.time.advance(1_000);
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    expect((await cluster.run(nextRecord(first))).text()).toBe('v');
    await cluster.run(first.close());
    const second = hw.consumer(options);
    expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('v');
  });

  it('reads partitions created after the consumer from their beginning', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    cluster.hang(1);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'latest' });
    cluster.createTopic('orders', 2);
    const writer = await cluster.connect({ brokers: ['b2:9092', 'b3:9092'] });
    const producer = writer.producer();
    await cluster.run(producer.send({ topic: 'orders', partition: 1, value: 'v' }));
    cluster.unhang(1);
    expect((await cluster.run(nextRecord(consumer), 10_000)).text()).toBe('v');
  });

  it('reads partitions added while it had no members from their beginning', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const options = { group: 'billing', topics: ['orders'], from: 'latest' } as const;
    const producer = hw.producer();
    const send = (partition: number, value: string) =>
      cluster.run(producer.send({ topic: 'orders', partition, value }));
    await send(1, 'before the group');
    const first = hw.consumer(options);
    await cluster.time.advance(1_000);
    await cluster.run(first.close());
    // Simulates a member that died before committing this partition's start position.
    cluster.committed.delete(`${topic.topicId}/1`);
    cluster.grow(topic, 3);
    await cluster.time.advance(1_000);
    await send(2, 'while it was away');
    const second = hw.consumer(options)[Symbol.asyncIterator]();
    expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('while it was away');
    await send(1, 'later');
    expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('later');
  });

  it('reads a partition of a new topic from the beginning if no member has consumed it yet', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const options = { group: 'billing', topics: ['orders'], from: 'latest' } as const;
    const first = hw.consumer(options);
    const { topicId } = cluster.createTopic('orders', 2);
    await cluster.time.advance(1_000);
    // Simulates an assignment to a member that was already dead.
    cluster.committed.delete(`${topicId}/1`);
    await cluster.run(hw.producer().send({ topic: 'orders', partition: 1, value: 'v' }));
    const second = hw.consumer(options);
    expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('v');
    await cluster.run(first.close());
  });
});

describe('a consumer with unavailable partitions', () => {
  it('reads the available partitions while a leaderless one waits for an election', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 3);
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const partition of [0, 1, 2])
      await cluster.run(producer.send({ topic: 'orders', partition, value: String(partition) }));
    cluster.elect(topic, 1, undefined);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const texts: string[] = [];
    void (async () => {
      for await (const record of consumer) texts.push(record.text());
    })();
    await cluster.time.advance(5_000);
    expect(texts.sort()).toEqual(['0', '2']);
    await cluster.time.advance(60_000);
    cluster.elect(topic, 1, 3);
    await cluster.time.advance(5_000);
    expect(texts.sort()).toEqual(['0', '1', '2']);
  });

  it('recovers in the next run() after failing on a persistent UNKNOWN_TOPIC', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const texts: string[] = [];
    const run = () => consumer.run((record) => void texts.push(record.text()));
    const failing = rejection(run());
    await cluster.time.advance(1_000);
    const broker = cluster.broker(1);
    const find = broker.find.bind(broker);
    let attempts = 0;
    broker.find = () => {
      attempts++;
      throw new HighwaterError('UNKNOWN_TOPIC', 'unknown topic');
    };
    broker.endFetches(new HighwaterError('CONNECTION_LOST', 'gone'));
    expect((await cluster.run(failing, 30_000)).code).toBe('UNKNOWN_TOPIC');
    // A metadata response that changes nothing must not cut the backoff short.
    expect(attempts).toBeLessThan(100);
    broker.find = find;
    void run();
    await cluster.run(hw.producer().send({ topic: topic.name, value: 'v' }));
    await cluster.time.advance(2_000);
    expect(texts).toEqual(['v']);
  });

  it.each(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION'] as const)(
    'starts consuming a newly assigned partition after a long period of %s',
    async (code) => {
      cluster = new FakeCluster(1);
      const hw = await withRecords(cluster, 1);
      cluster.broker(1).partitionError = code;
      const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
      await cluster.time.advance(40_000);
      cluster.broker(1).partitionError = undefined;
      expect((await cluster.run(nextRecord(consumer), 5_000)).text()).toBe('0');
    },
  );

  it('reads the other partitions while one leader is unreachable', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 20, 2);
    cluster.hang(2);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const texts: string[] = [];
    void consumer.run((record) => void texts.push(record.text()));
    await cluster.time.advance(15_000);
    expect(texts).toEqual(numbers(0, 10));
    cluster.unhang(2);
    await cluster.time.advance(10_000);
    expect(texts).toEqual(numbers(0, 20));
  });

  it('starts consuming each leaderless partition as soon as it gets a leader', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    await writeRecords({ cluster, hw }, 0, 20, 2);
    for (const partition of [0, 1]) cluster.elect(topic, partition, undefined);
    await cluster.time.advance(10);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(1_000);
    cluster.elect(topic, 1, 3);
    expect((await cluster.run(nextRecord(consumer), 10_000)).text()).toBe('10');
  });
});
