/** A coordinator has given a member up that still had its session, and takes it in again. */
import { afterEach, expect, it } from 'vitest';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it.each([
  ['goes on where it was, if nobody has committed meanwhile', 2, ['5'], [2, 4, 5]],
  ['begins where its group was reset to', 0, ['1', '2', '3', '4', '5'], [2, 5]],
  ['takes nothing back that others have committed', 5, [], [2]],
])('a member that was away %s', async (_, committed, again, commits) => {
  cluster = new FakeCluster();
  const { topicId } = cluster.createTopic('orders');
  const hw = await cluster.connect();
  const send = async (...values: string[]): Promise<void> => {
    for (const value of values) await cluster.run(hw.producer().send({ topic: 'orders', value }));
  };
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, autoCommitIntervalMs: 10_000 });
  const handled: string[] = [];
  const running = consumer.run((record) => {
    handled.push(record.text());
  });
  await send('1', '2');
  await cluster.time.advance(1_000);
  await cluster.run(consumer.commit());
  await send('3', '4');
  await cluster.time.advance(1_000);
  expect(handled.splice(0)).toEqual(['1', '2', '3', '4']);
  const known = cluster.committed.get(`${topicId}/0`);
  if (known?.position === undefined) throw new Error('nothing was committed');
  const position = { ...known.position, offset: offset(committed) };
  cluster.committed.set(`${topicId}/0`, { ...known, position });
  cluster.assignPartitions(1, 2);
  await send('5');
  await cluster.time.advance(1_000);
  expect(handled).toEqual(again);
  await cluster.run(Promise.all([consumer.close(), running]));
  expect(cluster.commits).toEqual(commits);
});

it('a handler beside others commits its own partition, whatever has become of theirs', async () => {
  cluster = new FakeCluster();
  const { topicId } = cluster.createTopic('orders', 2);
  cluster.createTopic('failed');
  const hw = await cluster.connect();
  const producer = hw.producer();
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    autoCommitIntervalMs: 100_000,
  });
  const ends = new Map<string, () => void>();
  const told: string[] = [];
  const running = consumer.run(
    async (record) => {
      if (record.text() === 'done') return;
      await new Promise<void>((resolve) => ends.set(record.text(), resolve));
      await consumer.commit(record).catch((error: unknown) => told.push(String(error)));
    },
    { concurrency: { byKey: 4 } },
  );
  for (const value of ['done', 'theirs'])
    await cluster.run(producer.send({ topic: 'orders', partition: 1, value }));
  await cluster.run(producer.send({ topic: 'orders', partition: 0, value: 'own' }));
  await cluster.time.advance(1_000);
  const place = { topicId, topic: '', partition: partitionNumber(1), note: '' };
  const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
  cluster.committed.set(`${topicId}/1`, { ...place, position });
  cluster.assignPartitions(2, 1, 2);
  await cluster.time.advance(1_000);
  ends.get('own')?.();
  await cluster.time.advance(1_000);
  expect(told).toEqual([]);
  ends.get('theirs')?.();
  await cluster.time.advance(1_000);
  expect(told).toEqual([expect.stringContaining('commit of orders/1')]);
  ends.get('theirs')?.();
  await cluster.run(Promise.all([consumer.close(), running]));
});
