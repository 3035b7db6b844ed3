/** The deletion of a group is decided, cannot be committed, and is asked for again. */
import { expect, it } from 'vitest';
import { coordinatorPartition } from '../../../broker/coordinator/runtime/coordinator-runtime.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { startCluster } from '../scenarios/setup.ts';

it('a group that was said to be deleted is not back with the next coordinator', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
  const log = cluster
    .partitions()
    .find(
      ({ topic, state }) =>
        topic.name === groupsTopic && state.partition === coordinatorPartition('g', topic),
    );
  const coordinator = cluster.node(log?.state.leader ?? 0);
  if (coordinator === undefined) throw new Error('there is a group');

  for (const { id } of cluster.nodes)
    if (id !== coordinator.id) network.cutBoth(id, coordinator.id);
  const deleted = client.groups.delete('g');
  await time.advance(50);
  cluster.rpc.disconnect('c', coordinator.host);
  await time.advance(500);
  coordinator.kill();
  await run(deleted);
  await time.advance(3_000);
  expect(await run(client.groups.list())).toEqual([]);
});
