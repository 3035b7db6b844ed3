/** What the producers of one client do to each other over the connection that they share. */
import { expect, it } from 'vitest';
import type { ProducerRetry } from '../../../client/index.ts';
import { ordersCluster } from '../support/orders-cluster.ts';

it.each([
  ['is kept while it brings answers to another', true, 0],
  ['is given up where it brings nothing to anybody', false, 1],
])('a connection on which one producer hears nothing %s', async (_, isOtherWriting, losses) => {
  const { cluster, topic, hw } = await ordersCluster();
  cluster.grow(topic, 2);
  cluster.elect(topic, 1, 1);
  const retries: ProducerRetry[] = [];
  const [waiting, other] = [
    hw.producer({ onRetry: (retry) => retries.push(retry) }),
    hw.producer(),
  ];
  const [held] = topic.partitions;
  if (held !== undefined) held.isAckHeld = true;
  cluster.broker(1).respondsToProbes = false;
  const sent = waiting.send({ topic: 'orders', partition: 0 });
  for (let step = 0; step < 20; step++) {
    if (isOtherWriting) await cluster.run(other.send({ topic: 'orders', partition: 1 }));
    await cluster.time.advance(200);
  }
  held?.releaseAcks();
  await cluster.run(sent);
  expect(retries).toHaveLength(losses);
});
