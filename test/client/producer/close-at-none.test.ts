/** A send at `none` is over once it is with the stream, which may not even be connected by then. */
import { beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { FakeCluster, FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
beforeEach(async () => {
  ({ cluster, topic, hw } = await ordersCluster());
});

const record = { topic: 'orders', value: 'v' };

it('what is sent at none right before the client closes reaches the leader', async () => {
  const sent = hw.producer({ acks: 'none' }).send(record);
  await cluster.run(sent.then(() => hw.close()));
  expect(topic.partitions[0]?.values()).toEqual(['v']);
});

it('a close that waits for it leaves the connection to other producers', async () => {
  const [partition] = topic.partitions;
  if (partition !== undefined) partition.isAckHeld = true;
  const others = hw.producer({ idempotent: false }).send(record);
  const producer = hw.producer({ acks: 'none' });
  await cluster.run(producer.send(record).then(() => producer.close()));
  partition?.releaseAcks();
  expect(await cluster.run(others)).toMatchObject({ isAcknowledged: true });
});

it('a leader that hangs is waited for no longer than a close may take', async () => {
  const producer = hw.producer({ acks: 'none', closeTimeoutMs: 2_000 });
  await cluster.run(producer.send(record));
  cluster.hang(1);
  await expect(cluster.run(producer.close(), 2_500)).resolves.toBeUndefined();
});
