/** A leader that lives is not given up because everything takes long on its way. */
import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a leader that answers while it is asked whether it lives keeps what is on its way', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer({ idempotent: false });
  await cluster.run(producer.send({ topic: 'orders', value: '0' }));
  cluster.latencyMs = 1_200;
  const first = producer.send({ topic: 'orders', value: '1' });
  await cluster.time.advance(2_500);
  const second = producer.send({ topic: 'orders', value: '2' });
  await cluster.run(Promise.all([first, second]));
  expect(topic.partitions[0]?.values()).toEqual(['0', '1', '2']);
});

it('a leader that is slow to answer is given more time with each attempt', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  await cluster.run(producer.send({ topic: 'orders', value: '0' }));
  cluster.latencyMs = 1_700;
  await cluster.run(producer.send({ topic: 'orders', value: '1' }));
  expect(topic.partitions[0]?.values()).toEqual(['0', '1']);
});

it('so is a broker that is read from', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  await cluster.run(hw.producer().send({ topic: 'orders', value: '0' }));
  cluster.latencyMs = 2_250;
  const reader = hw.reader({ topic: 'orders', from: { offset: 0n } });
  expect((await cluster.run(nextRecord(reader))).text()).toBe('0');
});

it('so is the coordinator of a group', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  await cluster.run(hw.producer().send({ topic: 'orders', value: '0' }));
  cluster.latencyMs = 1_000;
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  expect((await cluster.run(nextRecord(consumer))).text()).toBe('0');
});
