import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { collect, numbers, readAll, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

beforeEach(() => {
  cluster = new FakeCluster();
});

afterEach(() => cluster.close());

describe('a reader with readFrom nearest', () => {
  const near = { topic: 'orders', readFrom: 'nearest', rack: 'rack-3' } as const;

  /** The brokers with active fetches, after a short delay. */
  async function serving(): Promise<number[]> {
    await cluster.time.advance(100);
    return [...cluster.brokers.values()]
      .filter((broker) => broker.activeFetches > 0)
      .map(({ id }) => id);
  }

  it('falls back to the leader for records that the nearby replica has deleted', async () => {
    const hw = await withRecords(cluster, 20);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    partition?.starts.set(nodeId(2), offset(10));
    for (const onOutOfRange of ['fail', 'earliest'] as const) {
      const near = { readFrom: 'nearest', rack: 'rack-2', onOutOfRange } as const;
      const records = readAll(hw, { topic: 'orders', follow: false, ...near });
      expect(await cluster.run(records, 10_000)).toHaveLength(20);
    }
    // With a fixed replica, the read returns only what that replica has.
    const there = { readFrom: 2, follow: false, onOutOfRange: 'earliest' } as const;
    const records = readAll(hw, { topic: 'orders', ...there });
    expect(await cluster.run(records, 10_000)).toHaveLength(10);
  });

  it('fetches from another rack only while the replica in its own rack is down', async () => {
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

  it('does not return to a failed replica on an unrelated metadata update', async () => {
    collect(await withRecords(cluster, 10), near);
    cluster.broker(3).partitionError = 'OVERLOADED';
    await cluster.time.advance(10_000);
    const before = await serving();
    expect(before).not.toContain(3);
    cluster.broker(3).partitionError = undefined;
    cluster.changed();
    expect(await serving()).toEqual(before);
  });

  it('spreads its partitions across replicas if it has no rack', async () => {
    collect(await withRecords(cluster, 0, 30), { topic: 'orders', readFrom: 'nearest' });
    expect(await serving()).toEqual([1, 2, 3]);
  });

  it('fetches from the current leader when the read level is "leader"', async () => {
    collect(await withRecords(cluster, 10), { ...near, level: 'leader' });
    expect(await serving()).toEqual([1]);
    cluster.drain(nodeId(1));
    expect(await serving()).toEqual([2]);
  });
});

describe('a reader pinned to a node', () => {
  const others = [nodeId(1), nodeId(2)];

  it('fails when the replica is reassigned away', async () => {
    const hw = await withRecords(cluster, 10);
    const { texts, failed } = collect(hw, { topic: 'orders', readFrom: 3 });
    await cluster.time.advance(50);
    cluster.reassign('orders', 0, others);
    expect(await cluster.run(rejection(failed), 10_000)).toMatchObject({ code: 'INVALID_REQUEST' });
    expect(texts).toEqual(numbers(0, 10));
  });

  it('fails when a new partition has no replica on that node', async () => {
    const hw = await withRecords(cluster, 10);
    const { failed } = collect(hw, { topic: 'orders', readFrom: 3 });
    await cluster.time.advance(50);
    const topic = cluster.topics.get('orders');
    if (topic !== undefined) cluster.grow(topic, 2);
    cluster.reassign('orders', 1, others);
    expect(await cluster.run(rejection(failed), 10_000)).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('is unaffected by losing that replica when its read level requires the leader', async () => {
    const hw = await withRecords(cluster, 10);
    const { texts } = collect(hw, { topic: 'orders', readFrom: 3, level: 'leader' });
    await cluster.time.advance(50);
    cluster.reassign('orders', 0, others);
    await writeRecords({ cluster, hw }, 10, 20);
    await cluster.time.advance(50);
    expect(texts).toEqual(numbers(0, 20));
  });
});
