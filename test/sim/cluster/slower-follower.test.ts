/** A follower that keeps up and is always a little behind the others, under writes that never pause. */
import { expect, it } from 'vitest';
import { calmCluster, clientOf } from './calm-cluster.ts';
import type { SimNode } from './sim-node.ts';

it('is let into the in-sync set again', async () => {
  const { world, cluster } = calmCluster(['controller', 'broker', 'broker', 'broker']);
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(clientOf(cluster), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const isr = () => cluster.partitions()[0]?.state.isr;
  const slower = cluster.node(4) as SimNode;
  const producer = client.producer({ acks: 'all' });
  const write = (): void => {
    void producer.send({ topic: 't', value: 'v' });
    time.clock.after(5, write);
  };
  write();
  await time.advance(100);
  slower.kill();
  await time.runUntil(() => isr()?.length === 2, 5_000);
  slower.slowDown(20);
  slower.start();
  await time.runUntil(() => isr()?.length === 3, 10_000);
  expect(isr()).toHaveLength(3);
});
