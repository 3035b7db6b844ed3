/** A topic is deleted, and another of its name is made, while records are on their way to it. */
import { beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { FakeCluster, FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
beforeEach(async () => {
  ({ cluster, topic, hw } = await ordersCluster());
});

const record = (value: string, partition = 0) => ({ topic: 'orders', partition, value });

it('what was in batches fails, each as far as is known, and what waited for room goes to the new topic', async () => {
  const producer = hw.producer({ idempotent: false, bufferBytesMax: 25_000 });
  await cluster.run(producer.send(record('first')));
  for (const partition of topic.partitions) partition.isAckHeld = true;
  const left = rejection(producer.send(record('left')));
  await cluster.time.advance(10);
  const unsent = rejection(producer.send(record('x'.repeat(30_000))));
  const waited = producer.send(record('waited'));
  const { topicId, partitions } = cluster.createTopic('orders');
  await cluster.run(producer.flush(), 100);
  expect(await left).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'maybe-written' });
  expect(await unsent).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'not-written' });
  expect(await waited).toMatchObject({ topicId, offset: 0n });
  expect(partitions[0]?.values()).toEqual(['waited']);
  expect(producer.bufferedBytes).toBe(0);
});

it.each([{ atomic: true }, { atomic: false }])(
  'records for a partition that was asked for before wait for that answer, in order: %o',
  async (options) => {
    const producer = hw.producer();
    await cluster.run(producer.send(record('first')));
    cluster.hasController = false;
    const early = producer.send(record('early', 1));
    await cluster.time.advance(10);
    const { partitions } = cluster.createTopic('orders', 2);
    await cluster.time.advance(1);
    const later = producer.sendBatch([record('later', 1)], options);
    cluster.hasController = true;
    await cluster.run(Promise.all([early, later]), 2_000);
    expect(partitions[1]?.values()).toEqual(['early', 'later']);
  },
);
