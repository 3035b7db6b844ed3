/** A suspect replica is let in and leaves the in-sync set again, and its broker is told of both by one snapshot. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';

const causes = ['a power loss', 'damage'] as const;

it.each(causes)('after %s it is elected as the eligible replica that it is', async (cause) => {
  const snapshots = { everyBytes: 100, trailingBytes: 0, chunkBytes: 4_096 };
  const { world, cluster } = createCluster(['controller', 'broker', 'broker'], undefined, {
    snapshots,
  });
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const state = () => cluster.partitions()[0]?.state;
  const [controller, leader, late] = cluster.nodes;
  if (!controller || !leader || !late) throw new Error('there are three nodes');
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await run(connectClient(cluster));
  const config = { flush: 'os', 'min.insync.replicas': '2' };
  await run(client.admin.createTopic({ name: 't', assignment: [[leader.id, late.id]], config }));
  await run(client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' }));

  if (cause === 'damage') {
    for (const { log } of late.replicas) await run(log.markDamage(offset(0)));
    late.kill();
  } else late.losePower();
  await time.advance(3_000);
  late.start();
  while (cluster.image.brokers.get(nodeId(late.id))?.state !== 'active') await time.advance(1);
  expect(state()?.suspects).toEqual([late.id]);
  network.cut(controller.id, late.id);
  network.cut(late.id, controller.id);
  await time.advance(3_000);
  expect(state()).toMatchObject({ isr: [leader.id], elr: [late.id], suspects: [] });

  leader.kill();
  // It keeps no change from before its own snapshot.
  controller.restart();
  await time.advance(5_000);
  network.healAll();
  await time.advance(10_000);
  expect(state()?.leader).toBe(late.id);
});
