import { afterEach, describe, expect, it } from 'vitest';
import { FakeCluster } from '../../client/support/fake-cluster.ts';
import { nextRecord } from '../../client/support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

describe('a consumer with many partitions', () => {
  it('one member owns 25,000 partitions, and reads and commits the last one', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 25_000);
    const hw = await cluster.connect();
    const last = { topic: 'orders', partition: 24_999 };
    await cluster.run(hw.producer().send({ ...last, value: 'v' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const record = await cluster.run(nextRecord(consumer));
    expect(record).toMatchObject(last);
    await cluster.run(consumer.commit(record));
    expect(cluster.commits).toEqual([1]);
    await cluster.run(consumer.close());
  });

  it('a large commit backs off while the coordinator is busy, then succeeds', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 1_000);
    cluster.acceptsCommits = false;
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'latest' });
    await cluster.time.advance(10_000);
    expect(cluster.commitRequests).toBeLessThan(25);
    cluster.acceptsCommits = true;
    await cluster.time.advance(2_100);
    expect(cluster.commits).toHaveLength(1_000);
    await cluster.run(consumer.close());
  });
});
