/** A follower that keeps up and is always a little behind the others, under writes that never pause. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

/** It has left the in-sync set, and is started with flushes that take so long. */
async function rejoining(flushMs: number, writeEveryMs: number) {
  const { world, cluster, client } = await startCluster(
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
    time.clock.after(writeEveryMs, write);
  };
  write();
  await time.advance(100);
  slower.kill();
  await time.runUntil(() => isr()?.length === 2, 5_000);
  slower.slowDown(flushMs);
  slower.start();
  return { time, isr, slower };
}

it('is let into the in-sync set again', async () => {
  const { time, isr } = await rejoining(20, 5);
  await time.runUntil(() => isr()?.length === 3, 10_000);
  expect(isr()).toHaveLength(3);
});

it('but not with a disk that is slow and stalls now and then: every ack would wait for it, again and again', async () => {
  const { time, isr, slower } = await rejoining(1_300, 100);
  const sizes = new Set<number | undefined>();
  for (let second = 0; second < 40; second++) {
    slower.slowDown(second % 30 < 25 ? 1_300 : 7_000);
    await time.advance(1_000);
    sizes.add(isr()?.length);
  }
  expect([...sizes]).toEqual([2]);
  expect([...slower.replicas][0]?.log.endOffset).toBeGreaterThan(0);
});
