/** A move whose rate is below that at which the partition is written, and whose stream is opened again and again. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { connectClient, createCluster, writeSteadily } from '../scenarios/setup.ts';

it.each(['link', 'leader'])('ends although it loses its %s every few seconds', async (lost) => {
  const settings = { 'reassignment-bytes-per-second': '100000' };
  const roles = ['broker,controller', 'broker', 'broker'] as const;
  const { world, cluster } = createCluster(roles, undefined, { settings });
  const { time, network } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[1, 2]] }), 30_000);
  writeSteadily(world, client, 't', 200);
  await time.advance(4_000);
  const partition = { topic: 't', partition: 0 };
  await time.complete(client.admin.reassign(partition, [1, 2, 3]), 30_000);
  const state = () => cluster.partitions()[0]?.state;
  let times = 0;
  for (; times < 10 && state()?.isr.length === 2; times++) {
    if (lost === 'link') network.lose(nodeId(1), nodeId(3));
    else await time.complete(client.admin.elect(partition, { leader: 2 - (times % 2) }), 30_000);
    await time.advance(3_000);
  }
  expect(state()?.isr).toHaveLength(3);
  // What was there before is still held to the rate.
  expect(times).toBeGreaterThan(2);
});
