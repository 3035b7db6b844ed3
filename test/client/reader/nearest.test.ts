/** `readFrom: 'nearest'`: which broker is read from, as replicas come and go. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { collect, numbers, withRecords, writeRecords } from '../support/records.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
afterEach(() => cluster.close());

const near = { topic: 'orders', readFrom: 'nearest', rack: 'rack-3' } as const;

/** The brokers that partitions are read from, a moment later. */
async function serving(): Promise<number[]> {
  await cluster.time.advance(100);
  return [...cluster.brokers.values()].filter((one) => one.activeFetches > 0).map(({ id }) => id);
}

it('reads in its rack, elsewhere while that replica is away, and in its rack again', async () => {
  const hw = await withRecords(cluster, 10);
  const { texts } = collect(hw, near);
  expect(await serving()).toEqual([3]);
  cluster.network.crash('b3', true);
  cluster.fence(3);
  cluster.start(3);
  await writeRecords({ cluster, hw }, 10, 20);
  await cluster.time.advance(1_000);
  expect(await serving()).toEqual([expect.toBeOneOf([1, 2])]);
  cluster.fenced.clear();
  cluster.changed();
  expect(await serving()).toEqual([3]);
  await writeRecords({ cluster, hw }, 20, 30);
  await cluster.time.advance(100);
  expect(texts).toEqual(numbers(0, 30));
});

it('does not go back for other news to a replica that has failed it', async () => {
  collect(await withRecords(cluster, 10), near);
  cluster.broker(3).partitionError = 'OVERLOADED';
  await cluster.time.advance(10_000);
  const before = await serving();
  expect(before).not.toContain(3);
  cluster.broker(3).partitionError = undefined;
  cluster.changed();
  expect(await serving()).toEqual(before);
});

it('without a rack spreads its partitions over the replicas', async () => {
  collect(await withRecords(cluster, 0, 30), { topic: 'orders', readFrom: 'nearest' });
  expect(await serving()).toEqual([1, 2, 3]);
});

it('follows the leader where its level has it read from there', async () => {
  collect(await withRecords(cluster, 10), { ...near, level: 'leader' });
  expect(await serving()).toEqual([1]);
  cluster.drain(nodeId(1));
  expect(await serving()).toEqual([2]);
});
