import { expect, test } from 'vitest';
import { connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

test('groups.list() returns every group during a coordinator failover', async () => {
  await using cluster = await startDevCluster({ nodes: 3 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 3 });
  const names = Array.from({ length: 40 }, (_, at) => `group-${at + 10}`);
  for (const name of names) await client.groups.reset(name, { topic: 'orders', to: 'earliest' });
  await cluster.kill(2);
  for (let round = 0; round < 20; round++) {
    const groups = await client.groups.list();
    expect(groups.map(({ group }) => group)).toEqual(names);
  }
});
