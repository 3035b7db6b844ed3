/** When a broker that was started again says that it is ready. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

const readinessOf = (node: SimNode) => node.running?.broker?.readiness();

/** A topic that node 2 leads and node 3 follows, which is down. */
async function withDeadFollower() {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const { time, network } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3]] }), 30_000);
  const [leader, follower] = cluster.brokers as [SimNode, SimNode];
  follower.kill();
  await time.advance(2_000);
  return { time, network, leader, follower, isr: () => cluster.partitions()[0]?.state.isr };
}

it('not before its replicas are in sync, and from then on whatever becomes of them', async () => {
  const { time, network, leader, follower, isr } = await withDeadFollower();
  network.cutBoth(leader.id, follower.id);
  follower.start();
  await time.advance(2_000);
  expect(readinessOf(follower)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
  network.healAll();
  await time.runUntil(() => readinessOf(follower)?.length === 0, 20_000);
  expect(isr()).toEqual([2, 3]);
  network.cutBoth(leader.id, follower.id);
  await time.runUntil(() => isr()?.length === 1, 20_000);
  await time.advance(500);
  expect([isr(), readinessOf(follower)]).toEqual([[2], []]);
});

it('also while a partition has no leader: that may be the node which is started next', async () => {
  const { time, network, leader, follower } = await withDeadFollower();
  leader.kill();
  follower.loseDisk();
  await time.advance(2_000);
  follower.start();
  await time.advance(2_000);
  expect(readinessOf(follower)).toEqual([]);
  network.cutBoth(leader.id, follower.id);
  leader.start();
  await time.advance(2_000);
  expect(readinessOf(follower)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
});

it('not because a partition is between two leaders, where those in sync elect one', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const [first, second, behind] = cluster.brokers as [SimNode, SimNode, SimNode];
  behind.kill();
  await time.advance(2_000);
  for (const { id } of [first, second]) network.cutBoth(id, behind.id);
  behind.start();
  await time.advance(2_000);
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, { leader: 3 }), 30_000);
  await time.advance(2_000);
  expect(cluster.partitions()[0]?.state).toMatchObject({ leader: 3, isr: [2, 3] });
  expect(readinessOf(behind)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
});

it('not without a replica that is to go, while its move has to keep it', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const [leader, dead, kept] = cluster.brokers as [SimNode, SimNode, SimNode];
  for (const node of [dead, kept]) node.kill();
  await time.advance(2_000);
  await time.complete(client.admin.reassign({ topic: 't', partition: 0 }, [2, 3]), 30_000);
  network.cutBoth(leader.id, kept.id);
  kept.start();
  await time.advance(2_000);
  expect(readinessOf(kept)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
  network.healAll();
  await time.runUntil(() => readinessOf(kept)?.length === 0, 20_000);
  expect(cluster.partitions()[0]?.state.isr).toEqual([2, 4]);
});
