import { beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { FakeCluster, FakeTopic } from '../support/fake-cluster.ts';
import { FakePartition } from '../support/fake-partition.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord, readAll } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
beforeEach(async () => {
  ({ cluster, topic, hw } = await ordersCluster());
});

/** Somebody else adds a partition, and the broker that this client follows has not told it yet. */
function addUnheard(): void {
  const partition = new FakePartition();
  partition.leader = topic.partitions[0]?.leader;
  topic.partitions.push(partition);
  cluster.revision++;
}

const place = { topic: 'orders', partition: 1 };

it('a record for a partition that was just added waits until the client sees it', async () => {
  addUnheard();
  const producer = hw.producer();
  const sent = ['a', 'b'].map((value) => producer.send({ ...place, value }));
  const together = producer.sendBatch([{ ...place, value: 'c' }], { atomic: true });
  // Nothing else waits for that.
  await cluster.run(producer.send({ topic: 'orders', partition: 0, value: 'other' }));
  cluster.changed();
  await cluster.run(Promise.all([...sent, together]));
  expect(topic.partitions[1]?.values()).toEqual(['a', 'b', 'c']);
});

it('a reader and a reset of a group find a partition that was just added', async () => {
  addUnheard();
  const read = nextRecord(hw.reader(place));
  const reset = hw.groups.reset('billing', { ...place, to: 'earliest' });
  await cluster.time.advance(10);
  cluster.changed();
  expect(await cluster.run(reset)).toHaveLength(1);
  await cluster.run(hw.producer().send({ ...place, value: 'a' }));
  expect((await cluster.run(read)).text()).toBe('a');
});

it.each([
  ['that is linearizable', () => ({ level: 'linearizable' as const })],
  ['with the token of the write', (token: string) => ({ session: hw.session(token) })],
])('a read of the topic %s misses no partition that was just added', async (_, optionsOf) => {
  addUnheard();
  const other = await cluster.connect();
  const receipt = await cluster.run(other.producer().send({ ...place, value: 'a' }));
  const read = readAll(hw, { topic: 'orders', follow: false, ...optionsOf(receipt.sessionToken) });
  await cluster.time.advance(10);
  cluster.changed();
  expect((await cluster.run(read)).map((record) => record.text())).toEqual(['a']);
});

it('a partition that there is not is refused once the metadata was asked', async () => {
  const producer = hw.producer();
  const refused = rejection(producer.send({ ...place, value: 'a' }));
  expect(await cluster.run(refused, 100)).toMatchObject({
    code: 'UNKNOWN_PARTITION',
    outcome: 'not-written',
  });
});
