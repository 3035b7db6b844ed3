/** A message is answered when the slowest of its partitions is decided: later messages may be answered before it. */
import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a record whose answer was overtaken by those of many later ones is recognised by the next leader', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders', 2);
  const [quick, slow] = topic.partitions;
  cluster.elect(topic, 1, 1);
  const producer = (await cluster.connect()).producer();
  if (slow !== undefined) slow.isAckHeld = true;
  const sends = [producer.send({ topic: 'orders', partition: 1 })];
  const values = Array.from({ length: 8 }, (_, index) => String(index));
  for (const value of values) {
    sends.push(producer.send({ topic: 'orders', partition: 0, value }));
    await cluster.time.advance(10);
  }
  cluster.hang(1);
  slow?.releaseAcks();
  for (const partition of [0, 1]) cluster.elect(topic, partition, 2);
  const receipts = await cluster.run(Promise.all(sends));
  expect(receipts[1]).toMatchObject({ offset: 0n, isDuplicate: true });
  expect(quick?.values()).toEqual(values);
});
