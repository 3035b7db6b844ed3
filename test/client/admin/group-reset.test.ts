import { afterEach, expect, it } from 'vitest';
import type { GroupReset } from '../../../client/admin/group-admin.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a group is moved to what its topic has, and to nothing else', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 2);
  const hw = await cluster.connect();
  const producer = hw.producer();
  const records = ['a', 'b', 'c'].map((value) => ({ topic: 'orders', partition: 1, value }));
  await cluster.run(producer.sendBatch(records));
  const reset = (to: GroupReset['to'], partition?: number) =>
    hw.groups.reset('billing', {
      topic: 'orders',
      to,
      ...(partition === undefined ? {} : { partition }),
    });

  const beyond = await cluster.run(rejection(reset({ offset: 4n }, 1)));
  expect(beyond.code).toBe('OFFSET_OUT_OF_RANGE');
  expect(beyond.message).toContain('orders/1 can be read from 0 to 3, not from 4');
  // Of all partitions one is too short for it.
  expect((await cluster.run(rejection(reset({ offset: 3n })))).message).toContain('orders/0');
  const unknown = await cluster.run(rejection(reset('earliest', 33)));
  expect(unknown.code).toBe('UNKNOWN_PARTITION');
  expect(unknown.message).toContain('partitions 0 to 1, not 33');
  expect(cluster.commits).toEqual([]);

  await cluster.run(reset({ offset: 3n }, 1));
  expect(cluster.commits).toEqual([3]);
});

it('a group that was reset still knows how many partitions there were when it began', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders', 1);
  const hw = await cluster.connect();
  const reset = () => hw.groups.reset('billing', { topic: 'orders', to: 'latest' });
  const notes = () => Array.from(cluster.committed.values(), ({ note }) => note);
  await cluster.run(reset());
  expect(notes()).toEqual(['began with 1 partitions']);
  cluster.grow(topic, 2);
  await cluster.time.advance(10);
  await cluster.run(reset());
  // What comes to the second one before the group is back is read from its beginning.
  expect(notes()).toEqual(['began with 1 partitions', 'began with 1 partitions']);
});

it('a group is not reset for longer than was said, where its topic has no leader', async () => {
  cluster = new FakeCluster();
  cluster.elect(cluster.createTopic('orders'), 0, undefined);
  const hw = await cluster.connect();
  const reset = { topic: 'orders', to: 'latest' } as const;
  const answer = rejection(hw.groups.reset('billing', reset, { timeoutMs: 1_000 }));
  expect(await cluster.run(answer, 2_500)).toMatchObject({ message: 'orders/0 has no leader' });
});
