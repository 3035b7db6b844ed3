/** A follower that keeps up and is always behind the others, under writes that never pause. */
import { expect, it } from 'vitest';
import { runningCluster } from './calm-cluster.ts';
import type { SimNode } from './sim-node.ts';

it.each([20, 1_500])('is let into the in-sync set again, %d ms behind', async (flushMs) => {
  const { world, cluster, client } = await runningCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const isr = () => cluster.partitions()[0]?.state.isr;
  const slower = cluster.node(4) as SimNode;
  const producer = client.producer({ acks: 'all' });
  const write = (): void => {
    void producer.send({ topic: 't', value: 'v' });
    time.clock.after(flushMs / 4, write);
  };
  write();
  await time.advance(100);
  slower.kill();
  await time.runUntil(() => isr()?.length === 2, 5_000);
  slower.slowDown(flushMs);
  slower.start();
  await time.runUntil(() => isr()?.length === 3, 40_000);
  expect(isr()).toHaveLength(3);
});
