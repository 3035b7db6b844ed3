/** What `consume` says while a partition has no leader, or the node that it reads from is fenced. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { consumeCommand } from '../../../client/cli/commands/consume.ts';
import { produceCommand } from '../../../client/cli/commands/produce.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { runTyped } from '../support/run-typed.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
beforeEach(async () => {
  cluster = new FakeCluster();
  topic = cluster.createTopic('orders', 3);
  await runTyped(cluster, produceCommand, 'orders --partition 0', 'a\n');
});
afterEach(() => cluster.close());

function withoutLeader(partition: number, fromMs: number, toMs: number): void {
  cluster.clientClock.after(fromMs, () => cluster.elect(topic, partition, undefined));
  cluster.clientClock.after(toMs, () => cluster.elect(topic, partition, 1));
}

it('partitions that keep it from beginning are told once, in one line', async () => {
  withoutLeader(1, 0, 20_000);
  withoutLeader(2, 0, 20_000);
  expect(await runTyped(cluster, consumeCommand, 'orders')).toEqual({
    code: 0,
    out: 'a\n',
    err: 'orders/1 and 1 more wait: the partitions have no leader [LEADER_NOT_AVAILABLE]; trying again\n',
  });
});

it('who follows is told each time that a leader is missed, and only of what is read', async () => {
  withoutLeader(0, 2_500, 10_000);
  withoutLeader(0, 15_500, 25_000);
  withoutLeader(1, 0, 25_000);
  const stop = new AbortController();
  cluster.clientClock.after(30_000, () => stop.abort());
  const line = 'orders --partition 0 --follow';
  const { err } = await runTyped(cluster, consumeCommand, line, { signal: stop.signal });
  expect(err).toBe(
    'orders/0 waits: the partition has no leader [LEADER_NOT_AVAILABLE]; trying again\n'.repeat(2),
  );
});

it('a partition that was read to its end is not waited for', async () => {
  const hw = await cluster.connect();
  const reader = hw.reader({ topic: 'orders', follow: false });
  await cluster.run(reader.batches().next());
  cluster.elect(topic, 1, undefined);
  await cluster.time.advance(100);
  expect(reader.withoutLeader).toEqual([]);
});

it('a fenced node that is read from is told of once, and read when it is back', async () => {
  cluster.fence(3);
  cluster.hang(3);
  cluster.clientClock.after(20_000, () => {
    cluster.fenced.clear();
    cluster.unhang(3);
    cluster.changed();
  });
  expect(await runTyped(cluster, consumeCommand, 'orders --partition 0 --read-from 3')).toEqual({
    code: 0,
    out: 'a\n',
    err: 'orders waits for node 3, which is fenced; --read-from nearest takes another replica\n',
  });
});

it.each(['--read-from 2', '--read-from 3 --level leader'])(
  'a fenced node that is not asked is not told of: %s',
  async (choice) => {
    cluster.fence(3);
    const stop = new AbortController();
    cluster.clientClock.after(5_000, () => stop.abort());
    const line = `orders --partition 0 --follow ${choice}`;
    const typed = await runTyped(cluster, consumeCommand, line, { signal: stop.signal });
    expect(typed).toMatchObject({ out: 'a\n', err: '' });
  },
);
