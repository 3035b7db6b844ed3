/** A reader starts while nobody can say where one of its partitions begins. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { collect, nextRecord, numbers, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
/** Partition 0 has the records 0 to 9, partition 1 those from 10 to 19. */
beforeEach(async () => {
  cluster = new FakeCluster();
  topic = cluster.createTopic('orders', 2);
  hw = await cluster.connect();
  await writeRecords({ cluster, hw }, 0, 20, 2);
});
afterEach(() => cluster.close());

async function elect(leader: number | undefined, thenMs: number): Promise<void> {
  cluster.elect(topic, 1, leader);
  await cluster.time.advance(thenMs);
}

it.each([
  ['earliest', 0],
  [{ timestamp: 1_005 }, 5],
] as const)(
  'from %o it reads the others, and that one once it has a leader',
  async (from, first) => {
    await elect(undefined, 10);
    const { texts } = collect(hw, { topic: 'orders', from });
    await cluster.time.advance(2_000);
    expect(texts).toEqual(numbers(first, 10));
    await cluster.time.advance(40_000);
    await elect(3, 2_000);
    expect(texts).toEqual(numbers(first, 20));
  },
);

it('a leader that hangs does not keep it from the others either', async () => {
  cluster.hang(2);
  const { texts } = collect(hw, { topic: 'orders' });
  await cluster.time.advance(2_000);
  expect(texts).toEqual(numbers(0, 10));
  cluster.unhang(2);
});

it('from the latest it has not caught up without that one, and misses nothing after it has', async () => {
  await elect(undefined, 10);
  const reader = hw.reader({ topic: 'orders', from: 'latest' });
  const first = nextRecord(reader);
  await cluster.time.advance(5_000);
  expect(reader.isCaughtUp).toBe(false);
  cluster.elect(topic, 1, 3);
  await cluster.run(reader.caughtUp(), 2_000);
  await writeRecords({ cluster, hw }, 30, 31, 2);
  expect((await cluster.run(first, 1_000)).text()).toBe('30');
});

it('a bounded read ends only behind that one', async () => {
  await elect(undefined, 10);
  const { texts, failed } = collect(hw, { topic: 'orders', follow: false });
  await cluster.time.advance(5_000);
  expect(texts).toEqual(numbers(0, 10));
  cluster.elect(topic, 1, 3);
  await cluster.run(failed, 2_000);
  expect(texts).toEqual(numbers(0, 20));
});

it('a bounded read fails behind the others where no leader comes', async () => {
  await elect(undefined, 10);
  const { texts, failed } = collect(hw, { topic: 'orders', follow: false });
  expect(await cluster.run(rejection(failed), 40_000)).toMatchObject({
    code: 'LEADER_NOT_AVAILABLE',
    facts: { topic: 'orders', partition: '1' },
  });
  expect(texts).toEqual(numbers(0, 10));
});

it('nothing is handed out while a leader is only a little slower than the others', async () => {
  cluster.hang(2);
  const { texts } = collect(hw, { topic: 'orders', follow: false });
  await cluster.time.advance(500);
  expect(texts).toEqual([]);
  cluster.unhang(2);
  await cluster.time.advance(100);
  expect(texts.toSorted()).toEqual(numbers(0, 20).toSorted());
});
