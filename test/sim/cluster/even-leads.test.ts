/** Who is preferred as leader stays, so it must not depend on who happened to be there. */
import { expect, it } from 'vitest';
import { connectClient, createCluster, startCluster } from '../scenarios/setup.ts';

const roles = ['controller', 'broker', 'broker', 'broker'] as const;

function timesEach(nodes: readonly unknown[]): number[] {
  return [2, 3, 4].map((node) => nodes.filter((one) => one === node).length);
}

it('topics that are made just after a restart do not all prefer the broker that leads nothing yet', async () => {
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const create = (name: string, partitions: number) =>
    world.time.complete(client.admin.createTopic({ name, partitions }), 10_000);
  await create('old', 12);
  cluster.node(4)?.restart();
  await world.time.advance(3_000);
  for (let count = 0; count < 6; count++) await create(`new-${count}`, 1);
  expect(timesEach(cluster.partitions().map(({ state }) => state.replicas[0]))).toEqual([6, 6, 6]);
});

it.each([0, 3_000])(
  'groups that began on one broker get coordinators on those that come %i ms apart',
  async (apartMs) => {
    const { world, cluster } = createCluster(roles);
    for (const node of cluster.nodes.slice(0, 2)) node.start();
    const client = await world.time.complete(connectClient(cluster), 30_000);
    await world.time.complete(Promise.allSettled([client.groups.describe('g')]), 30_000);
    cluster.node(3)?.start();
    await world.time.advance(apartMs);
    cluster.node(4)?.start();
    await world.time.advance(70_000);
    const leads = timesEach(cluster.partitions().map(({ state }) => state.leader));
    expect(Math.min(...leads)).toBeGreaterThanOrEqual(4);
  },
);
