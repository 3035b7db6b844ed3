/** A broker is fenced for a broken connection, and back within its lease; its metadata waits for its own slow disk. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { createCluster } from '../scenarios/setup.ts';

it('acknowledges nothing alone where it has been replaced, once it is let serve again', async () => {
  const roles = Array.from({ length: 3 }, () => 'broker,controller' as const);
  const { world, cluster } = createCluster(roles, undefined, { sessionMs: 10_000 });
  const { time, network } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const active = cluster.activeController?.id ?? nodeId(1);
  const leader = nodeId((active % 3) + 1);
  // It knows no more than the leader does.
  const brokers = cluster.addresses.slice(leader - 1, leader);
  const client = await time.complete(openClient(cluster.clientRuntime('near'), { brokers }), 1_000);
  const topic = { name: 't', assignment: [[leader, active]], config: { flush: 'os' } };
  await time.complete(client.admin.createTopic(topic), 30_000);
  const producer = client.producer({ acks: 'leader' });
  const write = () => time.complete(producer.send({ topic: 't', value: 'v' }), 10_000);
  await write();

  cluster.node(leader)?.slowDown(1_000);
  network.lose(leader, active);
  await time.advance(1); // Both ends hear of that, and have no new connection yet.
  network.cutBoth(leader, active);
  await time.runUntil(() => cluster.partitions()[0]?.state.leader === active, 2_000);
  expect(cluster.image.brokers.get(leader)?.state).toBe('fenced');
  network.healAll();
  await time.runUntil(() => cluster.image.brokers.get(leader)?.state === 'active', 2_000);
  await time.advance(10);
  expect(cluster.image.brokers.get(leader)?.state).toBe('active');
  const [replaced] = cluster.node(leader)?.replicas ?? [];
  expect(replaced?.state.role.kind).toBe('leader');
  const { storedBy } = await write();

  expect(storedBy).toEqual([active]);
});
