/** A topic is deleted and made again while its group reads it. */
import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a late commit of a record of the one before says nothing of the one that is there now', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const send = (value: string) => cluster.run(hw.producer().send({ topic: 'orders', value }));
  await send('before');
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const records = consumer[Symbol.asyncIterator]();
  const before = await cluster.run(nextRecord(records));
  cluster.topics.delete('orders');
  cluster.createTopic('orders');
  cluster.assignPartitions(1, 2);
  await cluster.time.advance(10);
  await send('after');
  const after = await cluster.run(nextRecord(records));
  expect([before.text(), after.text()]).toEqual(['before', 'after']);
  const refused = await cluster.run(rejection(consumer.commit(before)));
  expect([refused.code, cluster.commits]).toEqual(['STALE_GENERATION', []]);
  await cluster.run(consumer.commit(after));
  expect(cluster.commits).toEqual([1]);
});
