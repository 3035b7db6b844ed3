/** At a slow controller, a follower's place in the in-sync set and the death of its leader become one change. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

it('a replica that was suspect, and hears only in the round that it has caught up, is elected', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 3_000);
  const { time, network } = world;
  const [controller, leader, follower] = cluster.nodes;
  if (controller === undefined || leader === undefined || follower === undefined)
    throw new Error('there are three nodes');
  const topic = { name: 't', assignment: [[leader.id, follower.id]] };
  await time.complete(client.admin.createTopic(topic), 30_000);
  await time.complete(client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' }), 30_000);
  network.cutBoth(leader.id, follower.id);
  follower.loseDisk();
  follower.start();
  await time.advance(3_400);
  // The client finds a broker again.
  await time.complete(client.admin.alterTopic('t', { 'retention.bytes': 1e9 }), 30_000);

  follower.slowDown(20);
  network.healAll();
  await time.runUntil(() => [...follower.replicas][0]?.state.log.end === 1, 30_000);
  // The proposal and the fence both wait behind this change.
  controller.slowDown(300);
  const busy = client.admin.alterTopic('t', { 'retention.ms': -1 });
  await time.advance(150);
  leader.kill();
  await time.complete(busy, 30_000);
  await time.advance(5_000);
  expect(cluster.partitions()[0]?.state.leader).toBe(follower.id);
});
