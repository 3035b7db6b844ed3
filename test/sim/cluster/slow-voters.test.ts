/** An election takes two flushes, one after the other, where a commit takes one. */
import { expect, it } from 'vitest';
import { runningCluster } from './calm-cluster.ts';

it('voters whose disks are slow, and quick enough to commit, replace a controller that dies', async () => {
  const { world, cluster, client } = await runningCluster(
    ['controller', 'controller', 'controller', 'broker'],
    2_000,
  );
  const create = (name: string) =>
    world.time.complete(client.admin.createTopic({ name, assignment: [[4]] }), 40_000);
  for (const node of cluster.nodes) if (node.isVoter) node.slowDown(cluster.swarm.electionMs / 2);
  await create('before');
  cluster.nodes
    .find(({ running }) => running?.controller?.quorum.state.role.kind === 'leader')
    ?.kill();
  await create('after');
  expect(cluster.partitions()).toHaveLength(2);
});
