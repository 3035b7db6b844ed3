import { expect, it } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/connect.ts';

it('the lag of a group is told for every partition, wherever its replicas are', async () => {
  await using cluster = await startCluster({ nodes: 3 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', assignment: [[1], [2], [3]] });
  const producer = client.producer();
  for (const partition of [0, 1, 2])
    for (const value of ['a', 'b', 'c']) await producer.send({ topic: 'orders', partition, value });
  await client.groups.reset('billing', { topic: 'orders', to: { offset: 1n } });
  const lags = async () =>
    (await client.groups.describe('billing')).partitions.map((one) => one.lagRecords);
  expect(await lags()).toEqual([2n, 2n, 2n]);
});

it('records wait for a group also where it has committed nothing, and while it has no member', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 2 });
  await client.groups.reset('billing', { topic: 'orders', partition: 0, to: 'earliest' });
  await client.producer().send({ topic: 'orders', partition: 1, value: 'a' });
  expect((await client.groups.describe('billing')).partitions).toMatchObject([
    { partition: 0, committed: 0n, lagRecords: 0n },
    { partition: 1, committed: undefined, lagRecords: 1n },
  ]);
});
