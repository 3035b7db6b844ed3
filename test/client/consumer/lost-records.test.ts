/** Records that a member has handled are cut off, and others are written in their place. */
import { afterEach, expect, it } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, numbers, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('the next loop is told of it where the one before was left in the middle of a record', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 30);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const left = consumer[Symbol.asyncIterator]();
  for (let taken = 0; taken <= 25; taken++) await cluster.run(nextRecord(left));
  const topic = cluster.topics.get('orders');
  if (topic !== undefined) cluster.elect(topic, 0, 2, 1);
  await writeRecords({ cluster, hw }, 100, 120);
  await left.return?.();
  const error = await cluster.run(rejection(consumer[Symbol.asyncIterator]().next()));
  expect(error).toMatchObject({ code: 'POSITION_LOST', facts: { divergedAt: '20' } });
  expect((await cluster.run(nextRecord(consumer[Symbol.asyncIterator]()))).text()).toBe('100');
});

it.each([
  ['', { count: 40, cut: 3, isPaused: false }],
  [', also after a pause', { count: 40, cut: 3, isPaused: true }],
  [', also just as many', { count: 20, cut: 1, isPaused: false }],
])(
  'it is told where older records lie in the place of all that it read of an epoch%s',
  async (_, { count, cut, isPaused }) => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, count);
    const topic = cluster.topics.get('orders');
    const [partition] = topic?.partitions ?? [];
    if (topic === undefined || partition === undefined) throw new Error('there is a topic');
    const older = [...partition.batches];
    cluster.elect(topic, 0, 2, cut);
    await writeRecords({ cluster, hw }, 100, 110);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    for (let taken = 0; taken < 20; taken++) await cluster.run(nextRecord(records));
    if (isPaused) consumer.pause();
    // The first leader is back with all that it had, and has never heard of the second.
    partition.batches = older;
    partition.epochStarts.pop();
    cluster.elect(topic, 0, 1);
    if (isPaused) consumer.resume();
    const error = await cluster.run(rejection(records.next()), 10_000);
    expect(error).toMatchObject({ code: 'POSITION_LOST', facts: { divergedAt: '10' } });
    expect(error.message).toContain('part at offset 10');
    expect((await cluster.run(nextRecord(consumer[Symbol.asyncIterator]()))).text()).toBe('10');
  },
);

it('it is told of a second cut while it waits at the place of the first', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 30);
  const topic = cluster.topics.get('orders');
  if (topic === undefined) throw new Error('there is a topic');
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, onOutOfRange: 'latest' });
  const records = consumer[Symbol.asyncIterator]();
  for (let taken = 0; taken < 30; taken++) await cluster.run(nextRecord(records));
  cluster.elect(topic, 0, 2, 1);
  expect((await cluster.run(rejection(records.next()))).facts).toMatchObject({ divergedAt: '20' });
  const second = rejection(consumer[Symbol.asyncIterator]().next());
  await cluster.time.advance(50);
  cluster.elect(topic, 0, 3, 1);
  expect((await cluster.run(second, 10_000)).facts).toMatchObject({ divergedAt: '10' });
});

it('a later member goes back to where its group began to read an epoch that is lost', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 40);
  const topic = cluster.topics.get('orders');
  const [partition] = topic?.partitions ?? [];
  if (topic === undefined || partition === undefined) throw new Error('there is a topic');
  const longer = [...partition.batches];
  cluster.elect(topic, 0, 2, 3);
  await writeRecords({ cluster, hw }, 100, 110);
  const join = () => hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  // The second begins in the middle of that epoch.
  for (const count of [15, 5]) {
    const member = join();
    const records = member[Symbol.asyncIterator]();
    for (let taken = 0; taken < count; taken++)
      await cluster.run(member.commit(await cluster.run(nextRecord(records))));
    await cluster.run(member.close());
  }
  partition.batches = longer;
  partition.epochStarts.pop();
  cluster.elect(topic, 0, 1);
  const last = join();
  const error = await cluster.run(rejection(last[Symbol.asyncIterator]().next()));
  expect(error).toMatchObject({ code: 'POSITION_LOST', facts: { divergedAt: '10' } });
  expect((await cluster.run(nextRecord(last[Symbol.asyncIterator]()))).text()).toBe('10');
});

it('runs go on where the histories part, also where the member had passed over records before', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 10);
  const topic = cluster.topics.get('orders');
  const [partition] = topic?.partitions ?? [];
  if (topic === undefined || partition === undefined) throw new Error('there is a topic');
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, onOutOfRange: 'latest' });
  const texts: string[] = [];
  const run = () => consumer.run((record) => void texts.push(record.text()));
  const first = rejection(run());
  await cluster.time.advance(100);
  consumer.pause();
  await writeRecords({ cluster, hw }, 10, 40);
  partition.start = offset(20);
  consumer.resume();
  await cluster.time.advance(100);
  cluster.elect(topic, 0, 2, 1);
  expect((await cluster.run(first)).facts).toMatchObject({ divergedAt: '30' });
  const second = run();
  await writeRecords({ cluster, hw }, 100, 110);
  await cluster.time.advance(100);
  await cluster.run(Promise.all([second, consumer.close()]));
  expect(texts).toEqual([...numbers(0, 10), ...numbers(100, 110)]);
});
