/** A follower with a slower disk comes back to a partition that is used as a queue: what is written is soon deleted. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

async function rejoining(users: number, flushMs: number) {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const isr = () => cluster.partitions()[0]?.state.isr;
  const slower = cluster.node(4) as SimNode;
  slower.kill();
  await time.runUntil(() => isr()?.length === 2, 5_000);
  const producer = client.producer({ acks: 'all' });
  let deleted = 0n;
  const use = async (): Promise<void> => {
    while (isr()?.length === 2) {
      const { offset: before } = await producer.send({ topic: 't', value: 'v' });
      await client.admin.deleteRecords({ topic: 't', partition: 0, before });
      if (before > deleted) deleted = before;
    }
  };
  const used = Promise.all(Array.from({ length: users }, use));
  slower.slowDown(flushMs);
  slower.start();
  return { time, cluster, client, producer, isr, slower, used, deleted: () => deleted };
}

it.each([1, 3])('it joins the in-sync set beside %i that never pause', async (users) => {
  const { time, isr, slower, used, deleted } = await rejoining(users, 30);
  await time.runUntil(() => isr()?.length === 3, 8_000);
  expect([...slower.replicas][0]?.log.startOffset).toBeGreaterThanOrEqual(deleted());
  await time.complete(used, 5_000);
});

it('and beside deletions that come faster than the leader could make them one by one', async () => {
  const { time, cluster, client, producer, isr, slower } = await rejoining(0, 30);
  slower.kill();
  cluster.node(2)?.slowDown(30);
  const use = (): void => {
    void producer
      .send({ topic: 't', value: 'v' })
      .then(({ offset: before }) =>
        client.admin.deleteRecords({ topic: 't', partition: 0, before }),
      );
    time.clock.after(20, use);
  };
  use();
  await time.advance(2_000);
  slower.start();
  await time.runUntil(() => isr()?.length === 3, 8_000);
  expect(isr()).toHaveLength(3);
});

it('one that is too slow for that holds deletions up only now and then', async () => {
  const { time, isr, deleted } = await rejoining(1, 400);
  const stops: number[] = [];
  for (let half = 0; half < 16; half++) {
    const before = deleted();
    await time.advance(500);
    if (deleted() === before) stops.push(half);
  }
  expect(isr()).toHaveLength(2);
  expect(stops.length).toBeLessThanOrEqual(4);
});

it('a deletion that waits for it while the lead moves is made by the next leader', async () => {
  const { time, client, deleted } = await rejoining(1, 400);
  let before = -1n;
  for (let look = 0; look < 100 && deleted() !== before; look++) {
    before = deleted();
    await time.advance(100);
  }
  expect(deleted()).toBe(before);
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, { leader: 3 }), 500);
  await time.runUntil(() => deleted() > before, 3_000);
  expect(deleted()).toBeGreaterThan(before);
});
