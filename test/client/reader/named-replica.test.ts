/** A reader that names the node to read from waits for nothing that cannot come from there. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { collect, numbers, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
afterEach(() => cluster.close());

const others = [nodeId(1), nodeId(2)];

it('is told when the replica is moved away', async () => {
  const hw = await withRecords(cluster, 10);
  const { texts, failed } = collect(hw, { topic: 'orders', readFrom: 3 });
  await cluster.time.advance(50);
  cluster.reassign('orders', 0, others);
  expect(await cluster.run(rejection(failed), 10_000)).toMatchObject({ code: 'INVALID_REQUEST' });
  expect(texts).toEqual(numbers(0, 10));
});

it('is told when the topic is given a partition without a replica there', async () => {
  const hw = await withRecords(cluster, 10);
  const { failed } = collect(hw, { topic: 'orders', readFrom: 3 });
  await cluster.time.advance(50);
  const topic = cluster.topics.get('orders');
  if (topic !== undefined) cluster.grow(topic, 2);
  cluster.reassign('orders', 1, others);
  expect(await cluster.run(rejection(failed), 10_000)).toMatchObject({ code: 'INVALID_REQUEST' });
});

it('goes on where its level has it read from the leader anyway', async () => {
  const hw = await withRecords(cluster, 10);
  const { texts } = collect(hw, { topic: 'orders', readFrom: 3, level: 'leader' });
  await cluster.time.advance(50);
  cluster.reassign('orders', 0, others);
  await writeRecords({ cluster, hw }, 10, 20);
  await cluster.time.advance(50);
  expect(texts).toEqual(numbers(0, 20));
});
