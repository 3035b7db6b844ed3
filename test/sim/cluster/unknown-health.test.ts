/** A node has started anew and reaches no quorum: it has no metadata, or an old snapshot. */
import { expect, it } from 'vitest';
import { createScraper, startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

const gauges = ['led', 'hosted', 'offline', 'under_replicated', 'under_min_isr'];

it.each([
  ['a controller', 1, [0, 0, 0, 0, 0]],
  ['a broker', 3, [1, 1, 0, 0, 0]],
])('%s has no gauges of partitions until it knows the cluster', async (_, id, known) => {
  const roles = ['controller', 'controller', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  await world.time.complete(client.admin.createTopic({ name: 't', partitions: 1 }), 30_000);
  const metric = createScraper(world);
  const scrape = async () => {
    await world.time.advance(5_000);
    const values = [];
    for (const node of cluster.nodes.filter((one) => one.id === id))
      for (const name of gauges) values.push(await metric(node, `partitions_${name}`));
    return values;
  };
  for (const node of cluster.nodes) node.kill();
  for (const one of [1, 3]) cluster.node(one)?.start();
  expect(await scrape()).toEqual(gauges.map(() => undefined));
  cluster.node(2)?.start();
  expect(await scrape()).toEqual(known);
});

it('nor has a controller that was removed from the voters, until it is added again', async () => {
  const roles = ['controller', 'controller', 'controller', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 3_000);
  const [node] = cluster.nodes.filter((one) => one !== cluster.activeController) as [SimNode];
  const metric = createScraper(world);
  const toldAfter = async (change: Promise<unknown>) => {
    await world.time.complete(change, 30_000);
    await world.time.advance(5_000);
    const values = [];
    for (const name of ['ready', 'in_touch_with_controllers', 'partitions_offline'])
      values.push(await metric(node, name));
    return values;
  };
  const address = node.running?.addresses.peer ?? '';
  expect(await toldAfter(client.admin.removeVoter(node.id))).toEqual([0, 0, undefined]);
  expect(await toldAfter(client.admin.addVoter(node.id, { address }))).toEqual([1, 1, 0]);
});
