import { afterEach, expect, it } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { collect, numbers, valuesOf, withRecords, writeRecords } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a reader that was passed by retention while its broker was away goes on once', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 10);
  const { texts } = collect(hw, { topic: 'orders', readFrom: 2, onOutOfRange: 'earliest' });
  await cluster.time.advance(50);
  cluster.network.crash('b2', true);
  await writeRecords({ cluster, hw }, 10, 40);
  await cluster.time.advance(10_000);
  const topic = cluster.topics.get('orders');
  const [partition] = topic?.partitions ?? [];
  if (partition !== undefined) partition.start = offset(20);
  // The news end its pause early, whose time is up while nobody can say where to go on.
  cluster.start(2);
  if (topic !== undefined) cluster.elect(topic, 0, undefined);
  await cluster.time.advance(3_000);
  if (topic !== undefined) cluster.elect(topic, 0, 1);
  await cluster.time.advance(3_000);
  expect(texts).toEqual([...numbers(0, 10), ...numbers(20, 40)]);
});

it('a partition that goes on behind the end of the read has caught up', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 30, 2);
  const [partition] = cluster.topics.get('orders')?.partitions ?? [];
  if (partition !== undefined) partition.start = offset(20);
  const range = { from: { offset: 0n }, to: { offset: 15n } };
  const reader = hw.reader({ topic: 'orders', ...range, onOutOfRange: 'earliest' });
  const values = valuesOf(reader);
  await cluster.run(reader.caughtUp(), 5_000);
  await cluster.run(reader.close());
  expect(await values).toEqual(numbers(10, 20));
});
