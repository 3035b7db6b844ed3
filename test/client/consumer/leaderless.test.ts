import { afterEach, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, numbers, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a new group reads what has a leader, and the rest once it has one', async () => {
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

it('a partition whose leader has not heard of the topic for long is told, and read by the next run', async () => {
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
  let asked = 0;
  broker.find = () => {
    asked++;
    throw new HighwaterError('UNKNOWN_TOPIC', 'not heard of yet');
  };
  broker.endFetches(new HighwaterError('CONNECTION_LOST', 'gone'));
  expect((await cluster.run(failing, 30_000)).code).toBe('UNKNOWN_TOPIC');
  // Each question to the metadata is answered: that is no reason to ask the leader again at once.
  expect(asked).toBeLessThan(100);
  broker.find = find;
  void run();
  await cluster.run(hw.producer().send({ topic: topic.name, value: 'v' }));
  await cluster.time.advance(2_000);
  expect(texts).toEqual(['v']);
});

it.each(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION'] as const)(
  'a partition whose leader says %s for long when it is given is taken once that is over',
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

it('a new group reads the others beside a partition whose leader it does not reach', async () => {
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

it('of two partitions without a leader, one that gets it does not wait for the other', async () => {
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
