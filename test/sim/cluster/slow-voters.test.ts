/** Voters that are slow, and quick enough to commit: each step of an election takes longer than its first try lasts. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';
import type { SimCluster } from './sim-cluster.ts';

function slowDisks({ nodes, swarm }: SimCluster): void {
  for (const node of nodes) if (node.isVoter) node.slowDown(swarm.electionMs / 2);
}

function slowLinks({ world, swarm }: SimCluster): void {
  world.network.setDefaultDelay({ latencyMs: 0.39 * swarm.electionMs, jitterMs: 0 });
}

it.each([
  ['disks', slowDisks],
  ['links', slowLinks],
])('voters with slow %s replace a controller that dies', async (_, slowDown) => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'controller', 'controller', 'broker'],
    2_000,
  );
  const create = (name: string) =>
    world.time.complete(client.admin.createTopic({ name, assignment: [[4]] }), 40_000);
  slowDown(cluster);
  await create('before');
  cluster.nodes
    .find(({ running }) => running?.controller?.quorum.state.role.kind === 'leader')
    ?.kill();
  await create('after');
  expect(cluster.partitions()).toHaveLength(2);
});
