/** A machine is shut down just after its node was started: two stops in order have lost nothing. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

it('a broker that is stopped while it stores its new epoch leads again after a reboot', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const { time } = world;
  const node = cluster.node(2);
  if (node?.running === undefined) throw new Error('the broker runs');
  const topic = { name: 't', assignment: [[2]], config: { flush: 'os' } };
  await time.complete(client.admin.createTopic(topic), 30_000);
  await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
  const epoch = () => cluster.node(1)?.running?.controller?.image.brokers.get(node.id)?.brokerEpoch;
  const before = epoch();
  await time.complete(node.running.stop(), 30_000);
  node.kill();

  node.slowDown(100);
  node.start();
  while (epoch() === before) await time.advance(5);
  await time.advance(20); // The answer has come, and its flush is under way.
  expect(node.running.broker?.brokerEpoch).toBeUndefined();
  await time.complete(node.running.stop(), 30_000);
  node.losePower();

  node.slowDown(0);
  node.start();
  await time.advance(2_000);
  expect(cluster.partitions()[0]?.state.leader).toBe(node.id);
});
