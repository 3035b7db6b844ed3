/** A move whose rate is below that at which the partition is written, and so below that at which retention deletes. */
import { expect, it } from 'vitest';
import { connectClient, createCluster, writeSteadily } from '../scenarios/setup.ts';

it('ends although retention passes the new replica', async () => {
  const settings = { 'reassignment-bytes-per-second': '200000', 'retention-check-ms': '500' };
  const { world, cluster } = createCluster(['broker,controller', 'broker'], undefined, {
    settings,
  });
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  const config = { 'segment.bytes': '500000', 'retention.bytes': '3000000' };
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[1]], config }), 30_000);
  writeSteadily(world, client, 't', 100);
  await time.advance(3_000);
  await time.complete(client.admin.reassign({ topic: 't', partition: 0 }, [1, 2]), 30_000);
  const isr = () => cluster.partitions()[0]?.state.isr;
  await time.runUntil(() => isr()?.length === 2, 30_000);
  expect(isr()).toEqual([1, 2]);
});
