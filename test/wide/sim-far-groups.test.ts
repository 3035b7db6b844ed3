/** The dashboard reads groups a few at a time where there are many partitions, and its brokers are far. */
import { expect, it } from 'vitest';
import { readGroups } from '../../broker/observability/console/group-pages.ts';
import { connectClient, createCluster } from '../sim/scenarios/setup.ts';

const browserWaitsMs = 10_000;

it('the first groups are shown before the browser gives up', async () => {
  const { world, cluster } = createCluster(['broker,controller'], undefined, { latencyMs: 200 });
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  const client = await run(connectClient(cluster));
  await run(client.admin.createTopic({ name: 'wide', partitions: 2_500 }));
  await run(client.admin.createTopic({ name: 'orders', partitions: 1 }));
  const reset = (_: unknown, at: number) =>
    client.groups.reset(`group-${at}`, { topic: 'orders', to: 'earliest' });
  await run(Promise.all(Array.from({ length: 50 }, reset)));
  const reading = readGroups(client, time.clock, new AbortController().signal);
  const { count, groups } = await time.complete(reading, browserWaitsMs);
  expect(count).toBe(50);
  expect(groups[0]?.group).toBe('group-0');
});
