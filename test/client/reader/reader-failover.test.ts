import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Session } from '../../../client/session.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { FakePartition } from '../support/fake-partition.ts';
import { collect, numbers, readAll, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
afterEach(() => cluster.close());

describe('a reader whose broker', () => {
  it('is killed goes on at the next one, without a gap or a record twice', async () => {
    const hw = await withRecords(cluster, 20);
    const { texts } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(50);
    const topic = cluster.topics.get('orders');
    cluster.network.crash('b1', true);
    cluster.brokers.delete(nodeId(1));
    await cluster.time.advance(300);
    if (topic !== undefined) cluster.elect(topic, 0, 2);
    await writeRecords({ cluster, hw }, 20, 40);
    await cluster.time.advance(500);
    expect(texts).toEqual(numbers(0, 40));
  });

  it('hangs moves to the new leader as soon as there is one', async () => {
    const hw = await withRecords(cluster, 20);
    const { texts } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(50);
    cluster.hang(1);
    const topic = cluster.topics.get('orders');
    await cluster.time.advance(2_000);
    if (topic !== undefined) cluster.elect(topic, 0, 2);
    await writeRecords({ cluster, hw }, 20, 30);
    await cluster.time.advance(3_000);
    expect(texts).toEqual(numbers(0, 30));
  });

  it('hangs while it reads from a follower finds out by itself', async () => {
    const hw = await withRecords(cluster, 10);
    const { texts } = collect(hw, { topic: 'orders', readFrom: 'nearest', rack: 'rack-3' });
    await cluster.time.advance(50);
    expect(texts).toEqual(numbers(0, 10));
    cluster.hang(3);
    await writeRecords({ cluster, hw }, 10, 20);
    await cluster.time.advance(15_000);
    expect(texts).toEqual(numbers(0, 20));
  });

  it('lost power during a handshake is asked on a fresh connection once it is back', async () => {
    const hw = await withRecords(cluster, 90, 3);
    cluster.hang(2);
    cluster.hang(3);
    const { texts } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(50);
    for (const id of [2, 3]) {
      cluster.network.crash(`b${id}`, false);
      cluster.start(id);
      cluster.unhang(id);
    }
    await cluster.time.advance(15_000);
    expect(
      texts
        .map(Number)
        .sort((a, b) => a - b)
        .map(String),
    ).toEqual(numbers(0, 90));
  });

  it('lost what was read says so once, with the place where the histories part', async () => {
    const hw = await withRecords(cluster, 30);
    const { texts, failed } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(50);
    expect(texts).toEqual(numbers(0, 30));
    const topic = cluster.topics.get('orders');
    cluster.network.disconnect('client', 'b1');
    topic?.partitions[0]?.elect(nodeId(2), 1);
    cluster.changed();
    const error = await cluster.run(rejection(failed), 10_000);
    expect(error).toMatchObject({ code: 'POSITION_LOST' });
    expect(error.facts).toMatchObject({ divergedAt: '20', topic: 'orders', partition: '0' });
    const again = await cluster.run(readAll(hw, { topic: 'orders', follow: false }), 10_000);
    expect(again.map((record) => record.text())).toEqual(numbers(0, 20));
  });

  it('lost what lay before its start says so also where nothing was read yet', async () => {
    const hw = await withRecords(cluster, 30);
    const { failed } = collect(hw, { topic: 'orders', session: new Session(), from: 'latest' });
    await cluster.time.advance(50);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    partition?.elect(nodeId(2), 1);
    partition?.append(
      emptyBatch({ baseOffset: 0, lastOffset: 19, leaderEpoch: 2, maxTimestamp: 0 }),
    );
    cluster.changed();
    const error = await cluster.run(rejection(failed), 10_000);
    expect(error).toMatchObject({ code: 'POSITION_LOST', facts: { divergedAt: '20' } });
  });

  it('lost the end of a bounded read says so, and does not wait for it', async () => {
    const hw = await withRecords(cluster, 30);
    const options = { topic: 'orders', session: new Session(), prefetchBytesMax: 1 };
    const reader = hw.reader({ ...options, follow: false });
    const records = reader[Symbol.asyncIterator]();
    await cluster.run(records.next());
    const topic = cluster.topics.get('orders');
    if (topic !== undefined) cluster.elect(topic, 0, 2, 1);
    const rest = (async () => {
      while ((await records.next()).done !== true);
    })();
    expect(await cluster.run(rejection(rest), 10_000)).toMatchObject({ code: 'POSITION_LOST' });
  });

  it('lost the end of a bounded read says so also where the session has written before it', async () => {
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    if (topic === undefined) throw new Error('there is a topic');
    cluster.elect(topic, 0, 2);
    await writeRecords({ cluster, hw: await cluster.connect() }, 30, 40);
    const reader = hw.reader({ topic: 'orders', follow: false, prefetchBytesMax: 1 });
    const records = reader[Symbol.asyncIterator]();
    await cluster.run(records.next());
    cluster.elect(topic, 0, 3, 1);
    const rest = (async () => {
      while ((await records.next()).done !== true);
    })();
    expect(await cluster.run(rejection(rest), 10_000)).toMatchObject({ code: 'POSITION_LOST' });
    // What it has written is still there, and later reads are not behind it.
    expect(hw.session().positionOf(topic.topicId, partitionNumber(0))?.offset).toBe(30);
  });

  it('lost what the session has written says so also to a read that ends at the new end', async () => {
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    if (topic === undefined) throw new Error('there is a topic');
    cluster.elect(topic, 0, 2, 1);
    topic.partitions[0]?.append(
      emptyBatch({ baseOffset: 0, lastOffset: 39, leaderEpoch: 2, maxTimestamp: 0 }),
    );
    cluster.changed();
    const reading = readAll(hw, { topic: 'orders', follow: false });
    expect(await cluster.run(rejection(reading), 10_000)).toMatchObject({ code: 'POSITION_LOST' });
  });

  it('comes back at another address is read there by all who read from it', async () => {
    const hw = await withRecords(cluster, 30, 3);
    const topic = cluster.topics.get('orders');
    for (const partition of [0, 1, 2]) if (topic !== undefined) cluster.elect(topic, partition, 1);
    const { texts } = collect(hw, { topic: 'orders', readFrom: 'nearest', rack: 'rack-1' });
    await cluster.time.advance(50);
    cluster.hang(1);
    cluster.start(1, 'elsewhere');
    // One of them finds the new address before anybody knows that the old connection is dead.
    topic?.partitions.push(new FakePartition());
    if (topic !== undefined) cluster.elect(topic, 3, 1);
    await cluster.time.advance(1_000);
    await writeRecords({ cluster, hw }, 30, 60, 3);
    await cluster.time.advance(60_000);
    expect(texts.map(Number).sort((a, b) => a - b)).toEqual(numbers(0, 60).map(Number));
  });

  it('does not keep what is asked for gives it once, however often the metadata changes', async () => {
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    const [partition] = topic?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(10);
    // The leader is asked where to go on, and hangs.
    cluster.hang(1);
    const from = { offset: 0n };
    const { texts } = collect(hw, { topic: 'orders', from, readFrom: 2, onOutOfRange: 'earliest' });
    for (let change = 0; change < 10; change++) {
      await cluster.time.advance(100);
      cluster.changed();
    }
    if (topic !== undefined) cluster.elect(topic, 0, 2);
    await cluster.time.advance(10_000);
    await writeRecords({ cluster, hw }, 30, 60);
    await cluster.time.advance(10_000);
    expect(texts).toEqual(numbers(10, 60));
  });

  it.each([
    ['where to begin', {}],
    ['where to go on', { from: { offset: 0n }, readFrom: 2, onOutOfRange: 'earliest' }],
  ] as const)('tells %s when the topic is gone ends with that', async (_, options) => {
    const hw = await withRecords(cluster, 30);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(10);
    const leader = cluster.brokers.get(nodeId(1));
    const { failed } = collect(hw, { topic: 'orders', ...options });
    const isAsked = () => leader !== undefined && leader.offsetCalls > 0;
    while (!isAsked()) await cluster.time.advance(0.05);
    cluster.network.hold('b1', 'client');
    cluster.topics.delete('orders');
    cluster.changed();
    await cluster.time.advance(200);
    cluster.network.release('b1', 'client');
    expect(await cluster.run(rejection(failed), 10_000)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  });

  it('is replaced for ever is left by close, which always returns', async () => {
    const hw = await withRecords(cluster, 10);
    for (let id = 1; id <= 3; id++) cluster.hang(id);
    const { failed } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(1_000);
    await cluster.run(hw.close(), 100);
    await cluster.run(
      failed.catch(() => {}),
      10,
    );
  });
});

it('a partition that the topic is given while it has no leader is read once it has one', async () => {
  const hw = await withRecords(cluster, 1);
  const { texts } = collect(hw, { topic: 'orders' });
  await cluster.time.advance(1_000);
  const topic = cluster.topics.get('orders');
  const added = new FakePartition();
  topic?.partitions.push(added);
  cluster.changed();
  await cluster.time.advance(40_000);
  added.leader = nodeId(2);
  cluster.changed();
  await cluster.run(hw.producer().send({ topic: 'orders', partition: 1, value: 'new' }));
  await cluster.time.advance(2_000);
  expect(texts).toContain('new');
});
