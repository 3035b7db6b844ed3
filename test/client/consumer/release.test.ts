import { afterEach, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('partitions that are let go together are told together', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 20);
  const hw = await cluster.connect();
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  await cluster.time.advance(1_000);
  expect(consumer.assignment).toHaveLength(20);
  cluster.reportedOwned.length = 0;
  cluster.assignPartitions(12);
  await cluster.time.advance(1_000);
  expect(consumer.assignment).toHaveLength(12);
  expect(cluster.reportedOwned).toEqual([12]);
});

it('a partition that is given back goes on without waiting for the handler of another', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 2);
  const hw = await cluster.connect();
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const handled: string[] = [];
  const ends: (() => void)[] = [];
  void consumer.run(
    async (record) => {
      handled.push(record.text());
      if (record.offset === 0n)
        await new Promise<void>((resolve) => {
          ends[record.partition] = resolve;
        });
    },
    { concurrency: { byKey: 2 } },
  );
  const write = (value: string) =>
    Promise.all(
      [0, 1].map((partition) =>
        hw.producer().send({ topic: 'orders', partition, value: `${value} of ${partition}` }),
      ),
    );
  await cluster.run(write('first'));
  await cluster.time.advance(1_000);
  expect(ends).toHaveLength(2);
  cluster.assignPartitions(0);
  await cluster.time.advance(100);
  cluster.assignPartitions(2);
  ends[1]?.();
  await cluster.run(write('second'));
  await cluster.time.advance(1_000);
  expect(handled.slice(2)).toEqual(['second of 1']);
  ends[0]?.();
  await cluster.time.advance(1_000);
  expect(handled.slice(2)).toEqual(['second of 1', 'second of 0']);
});

it('partitions that are let go together wait by one timer, however many they are', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 200);
  const hw = await cluster.connect();
  hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  await cluster.time.advance(1_000);
  const before = cluster.time.pendingCount;
  cluster.assignPartitions(0);
  await cluster.time.advance(1_000);
  expect(cluster.time.pendingCount - before).toBeLessThan(10);
});

it('a release that a lost session has overtaken commits nothing, and leaves the next holding alone', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 2);
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, autoCommit: true, autoCommitIntervalMs: 600_000 });
  const records = consumer[Symbol.asyncIterator]();
  await cluster.run(nextRecord(records));
  cluster.assignPartitions(0);
  await cluster.time.advance(100);
  cluster.failMemberStream(new HighwaterError('UNKNOWN_MEMBER', 'too long silent'));
  await cluster.time.advance(100);
  expect((await cluster.run(nextRecord(records), 1_000)).text()).toBe('0');
  await cluster.time.advance(100);
  expect(cluster.commits).toEqual([]);
  expect(consumer.assignment).toHaveLength(1);
});

it('a partition that is taken away while its beginning is looked for is neither read nor committed', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  cluster.elect(topic, 0, undefined);
  const hw = await cluster.connect();
  const events: string[] = [];
  hw.consumer({ group: 'billing', topics: ['orders'], onEvent: ({ kind }) => events.push(kind) });
  await cluster.time.advance(100);
  cluster.assignPartitions(0);
  await cluster.time.advance(100);
  expect(cluster.reportedOwned).toEqual([1, 0]);
  cluster.elect(topic, 0, 1);
  await cluster.time.advance(2_000);
  expect({ events, commits: cluster.commits }).toEqual({ events: [], commits: [] });
});

it('a partition that is given back while its beginning is looked for is taken once', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  cluster.elect(topic, 0, undefined);
  const hw = await cluster.connect();
  const events: string[] = [];
  hw.consumer({ group: 'billing', topics: ['orders'], onEvent: ({ kind }) => events.push(kind) });
  await cluster.time.advance(100);
  cluster.assignPartitions(0);
  cluster.assignPartitions(1);
  await cluster.time.advance(100);
  cluster.elect(topic, 0, 1);
  await cluster.time.advance(2_000);
  expect({ events, commits: cluster.commits }).toEqual({ events: ['assigned'], commits: [0] });
});
