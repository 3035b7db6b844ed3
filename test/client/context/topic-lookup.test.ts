import { beforeEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { FakeCluster, FakeTopic } from '../support/fake-cluster.ts';
import { FakePartition } from '../support/fake-partition.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord, readAll } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;

const target = { topic: 'orders', partition: 1 };

beforeEach(async () => {
  ({ cluster, topic, hw } = await ordersCluster());
});

/** Adds a partition without pushing the update to the client. */
function addPartitionSilently(): void {
  const partition = new FakePartition();
  partition.leader = topic.partitions[0]?.leader;
  topic.partitions.push(partition);
  cluster.revision++;
}

describe('a partition missing from the cached metadata', () => {
  it('has records sent to it queued in order until the metadata arrives', async () => {
    addPartitionSilently();
    const producer = hw.producer();
    const sent = ['a', 'b'].map((value) => producer.send({ ...target, value }));
    const atomic = producer.sendBatch([{ ...target, value: 'c' }], { atomic: true });
    // Sends to other partitions are not blocked.
    await cluster.run(producer.send({ topic: 'orders', partition: 0, value: 'other' }));
    cluster.changed();
    await cluster.run(Promise.all([...sent, atomic]));
    expect(topic.partitions[1]?.values()).toEqual(['a', 'b', 'c']);
  });

  it('is found by a reader and by a group reset', async () => {
    addPartitionSilently();
    const read = nextRecord(hw.reader(target));
    const reset = hw.groups.reset('billing', { ...target, to: 'earliest' });
    await cluster.time.advance(10);
    cluster.changed();
    expect(await cluster.run(reset)).toHaveLength(1);
    await cluster.run(hw.producer().send({ ...target, value: 'a' }));
    expect((await cluster.run(read)).text()).toBe('a');
  });

  it.each([
    ['at the linearizable level', () => ({ level: 'linearizable' as const })],
    ["with the write's session token", (token: string) => ({ session: hw.session(token) })],
  ])('is included in a read of the whole topic %s', async (_, optionsOf) => {
    addPartitionSilently();
    const other = await cluster.connect();
    const receipt = await cluster.run(other.producer().send({ ...target, value: 'a' }));
    const read = readAll(hw, {
      topic: 'orders',
      follow: false,
      ...optionsOf(receipt.sessionToken),
    });
    await cluster.time.advance(10);
    cluster.changed();
    expect((await cluster.run(read)).map((record) => record.text())).toEqual(['a']);
  });

  it('fails a send with UNKNOWN_PARTITION if the lookup confirms it does not exist', async () => {
    const producer = hw.producer();
    const failure = rejection(producer.send({ ...target, value: 'a' }));
    expect(await cluster.run(failure, 100)).toMatchObject({
      code: 'UNKNOWN_PARTITION',
      outcome: 'not-written',
    });
  });
});
