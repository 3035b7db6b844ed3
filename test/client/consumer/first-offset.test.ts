import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a group that began at the end of an empty topic goes on there, also where nothing was committed yet', async () => {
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

it('a group that reads the latest skips nothing of partitions that were made after its member began', async () => {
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

it('a group that reads the latest skips nothing of partitions that were made while it was away', async () => {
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
  // As if its member had ended before it had committed where this one begins.
  cluster.committed.delete(`${topic.topicId}/1`);
  cluster.grow(topic, 3);
  await cluster.time.advance(1_000);
  await send(2, 'while it was away');
  const second = hw.consumer(options)[Symbol.asyncIterator]();
  expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('while it was away');
  await send(1, 'later');
  expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('later');
});

it('a group that reads the latest skips nothing of a new topic whose partition nobody had begun to read', async () => {
  cluster = new FakeCluster();
  const hw = await cluster.connect();
  const options = { group: 'billing', topics: ['orders'], from: 'latest' } as const;
  const first = hw.consumer(options);
  const { topicId } = cluster.createTopic('orders', 2);
  await cluster.time.advance(1_000);
  // As if it had been given to a member that was dead already.
  cluster.committed.delete(`${topicId}/1`);
  await cluster.run(hw.producer().send({ topic: 'orders', partition: 1, value: 'v' }));
  const second = hw.consumer(options);
  expect((await cluster.run(nextRecord(second), 10_000)).text()).toBe('v');
  await cluster.run(first.close());
});
