/** Seeks that meet something else: a partition that moves, or one that begins again. */
import { afterEach, expect, it } from 'vitest';
import { ReadBatch, type ReadRecord } from '../../../client/reader/read-record.ts';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const place = { topic: 'orders', partition: 0 };

async function clusterWith(records: number) {
  cluster = new FakeCluster(1);
  const [partition] = cluster.createTopic('orders').partitions;
  if (partition === undefined) throw new Error('no partition');
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (let at = 0; at < records; at++)
    await cluster.run(producer.send({ topic: 'orders', value: String(at) }));
  return { hw, partition };
}

it('a partition is not let go while a handler of before a seek is at work on it', async () => {
  const { hw } = await clusterWith(3);
  const events: string[] = [];
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    onEvent: ({ kind }) => events.push(kind),
  });
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    end = resolve;
  });
  void consumer.run(() => held);
  await cluster.time.advance(1_000);
  consumer.seek({ ...place, offset: 2n });
  cluster.assignPartitions(0);
  await cluster.time.advance(1_000);
  expect(events).toEqual(['assigned']);
  end();
  await cluster.time.advance(1_000);
  expect(events).toEqual(['assigned', 'released']);
});

it('a partition on its way to another member is not among the assigned, and a seek there is refused', async () => {
  const { hw, partition } = await clusterWith(3);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const records = consumer[Symbol.asyncIterator]();
  await cluster.run(nextRecord(records));
  expect(consumer.assignment).toEqual([place]);
  cluster.assignPartitions(0);
  await cluster.time.advance(1_000);
  expect(consumer.assignment).toEqual([]);
  expect(() => consumer.seek({ ...place, offset: 0n })).toThrow(
    expect.objectContaining({ code: 'STALE_GENERATION' }),
  );
  await cluster.time.advance(1_000);
  expect(partition.watchers.size).toBe(0);
});

it('a seek wins over the search for where to begin again', async () => {
  const { hw, partition } = await clusterWith(20);
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, onOutOfRange: 'earliest' });
  const records = consumer[Symbol.asyncIterator]();
  expect((await cluster.run(nextRecord(records))).text()).toBe('0');
  cluster.latencyMs = 50;
  partition.start = offset(10);
  consumer.seek({ ...place, offset: 3n });
  const next = nextRecord(records);
  await cluster.time.advance(130);
  // By now the consumer has been refused, and asks where the partition begins.
  consumer.pause([place]);
  consumer.seek({ ...place, offset: 15n });
  await cluster.time.advance(1_000);
  consumer.resume([place]);
  expect((await cluster.run(next)).text()).toBe('15');
});

it('a topic that was deleted and made again is paused and sought, though a record of the old one is at work', async () => {
  const { hw } = await clusterWith(1);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const handled: string[] = [];
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    end = resolve;
  });
  const handler = (record: ReadRecord): Promise<void> | undefined => {
    handled.push(record.text());
    return record.text() === '0' ? held : undefined;
  };
  void consumer.run(handler, { concurrency: { byKey: 2 } });
  await cluster.time.advance(1_000);
  cluster.topics.clear();
  cluster.createTopic('orders');
  cluster.assignPartitions(1);
  await cluster.time.advance(1_000);
  consumer.pause([place]);
  for (const value of ['passed over', 'new'])
    await cluster.run(hw.producer().send({ topic: 'orders', value }));
  await cluster.time.advance(1_000);
  expect(handled).toEqual(['0']);
  consumer.seek({ ...place, offset: 1n });
  consumer.resume([place]);
  await cluster.time.advance(1_000);
  expect(handled).toEqual(['0', 'new']);
  end();
});

it('a handler of before a seek back commits nothing of what is to be handled again', async () => {
  const { hw } = await clusterWith(6);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const ends: (() => void)[] = [];
  const handled: string[] = [];
  void consumer.run(async (record) => {
    if (handled.length >= 4) await new Promise<void>((resolve) => ends.push(resolve));
    await consumer.commit(record);
    handled.push(record.text());
  });
  await cluster.time.advance(1_000);
  consumer.seek({ ...place, offset: 1n });
  for (const turn of [0, 1]) {
    await cluster.time.advance(1_000);
    ends[turn]?.();
  }
  await cluster.time.advance(1_000);
  expect(handled).toEqual(['0', '1', '2', '3', '4', '1']);
  expect(cluster.commits).toEqual([1, 2, 3, 4, 2]);
});

it.each(['record', 'batch', 'record of a batch'])(
  'a loop that reads ahead cannot commit a %s of before a seek back, also once it has come past it again',
  async (kind) => {
    const { hw } = await clusterWith(6);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const loop = kind === 'record' ? consumer : consumer.batches();
    const items: AsyncIterator<ReadRecord | ReadBatch, unknown> = loop[Symbol.asyncIterator]();
    const lastOf = async (count: number): Promise<ReadRecord | ReadBatch> => {
      for (let taken = 1; taken < count; taken++) await cluster.run(items.next());
      const last = await cluster.run(items.next());
      if (last.done === true) throw new Error('there are more');
      const { value } = last;
      const [record] = kind === 'record of a batch' && value instanceof ReadBatch ? value : [];
      return record ?? value;
    };
    const old = await lastOf(4);
    consumer.seek({ ...place, offset: 1n });
    const replayed = await lastOf(1);
    await lastOf(3);
    await expect(cluster.run(consumer.commit(old))).rejects.toMatchObject({
      code: 'STALE_GENERATION',
    });
    await cluster.run(consumer.commit(replayed));
    expect(cluster.commits).toEqual([2]);
  },
);

it('a handler that seeks forward may commit its record, and the run goes on', async () => {
  const { hw } = await clusterWith(6);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const run = consumer.run(async (record) => {
    if (record.offset === 0n) consumer.seek({ ...place, offset: 4n });
    await consumer.commit(record);
  });
  await Promise.race([run, cluster.time.advance(1_000)]);
  expect(cluster.commits).toEqual([5, 6]);
});
