import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

async function open(values: readonly string[]) {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (const value of values) await cluster.run(producer.send({ topic: 'orders', value }));
  return hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
}

it('while a loop handles a record, no other loop and no run may take the next', async () => {
  const consumer = await open(['1', '2']);
  const loop = consumer[Symbol.asyncIterator]();
  expect((await cluster.run(nextRecord(loop))).text()).toBe('1');
  const refused = { code: 'INVALID_REQUEST' };
  const second = consumer[Symbol.asyncIterator]();
  const batches = consumer.batches()[Symbol.asyncIterator]();
  expect(await cluster.run(rejection(second.next()))).toMatchObject(refused);
  expect(await cluster.run(rejection(batches.next()))).toMatchObject(refused);
  expect(await cluster.run(rejection(consumer.run(() => undefined)))).toMatchObject(refused);
  await cluster.run(consumer.commit());
  expect(cluster.commits).toEqual([]);
  await loop.return?.();
  expect((await cluster.run(nextRecord(second))).text()).toBe('1');
});

it('a loop that asks twice at once is told to handle one after the other', async () => {
  const consumer = await open(['1', '2']);
  const loop = consumer[Symbol.asyncIterator]();
  const first = nextRecord(loop);
  expect(await cluster.run(rejection(loop.next()))).toMatchObject({ code: 'INVALID_REQUEST' });
  expect((await cluster.run(first)).text()).toBe('1');
});

it('a run that has ended leaves the records to the next taker', async () => {
  const consumer = await open(['1']);
  const failing = consumer.run(() => {
    throw new Error('no');
  });
  expect(await cluster.run(rejection(failing))).toMatchObject({ message: 'no' });
  const loop = consumer[Symbol.asyncIterator]();
  expect((await cluster.run(nextRecord(loop))).text()).toBe('1');
});
