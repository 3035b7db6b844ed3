import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { FakePartition } from '../support/fake-partition.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import {
  collect,
  numbers,
  readAll,
  valuesOf,
  withRecords,
  writeRecords,
} from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

describe('fetch flow control', () => {
  beforeEach(() => {
    cluster = new FakeCluster();
  });

  afterEach(() => cluster.close());

  it('stops fetching near maxPrefetchBytes when the application stops reading', async () => {
    cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const batchBytes = 10_000;
    for (let n = 0; n < 100; n++) {
      await cluster.run(producer.send({ topic: 'orders', value: Buffer.alloc(batchBytes) }));
    }
    const maxPrefetchBytes = 100_000;
    const reader = hw.reader({ topic: 'orders', maxPrefetchBytes });
    const iterator = reader[Symbol.asyncIterator]();
    await cluster.run(iterator.next());
    await cluster.time.advance(5_000);
    expect(reader.bufferedBytes).toBeGreaterThan(maxPrefetchBytes / 4);
    expect(reader.bufferedBytes).toBeLessThan(maxPrefetchBytes + 2 * batchBytes);
    for (let n = 1; n < 100; n++) await cluster.run(iterator.next());
    await cluster.time.advance(100);
    expect(reader.bufferedBytes).toBeLessThan(2 * batchBytes);
  });

  it('gives a slow broker its share of the prefetch buffer', async () => {
    cluster.createTopic('orders', 3);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const record = { topic: 'orders', partition: 1, value: Buffer.alloc(1_000) };
    for (let n = 0; n < 40; n++) await cluster.run(producer.send(record));
    cluster.latencyMs = 10;
    cluster.hang(2);
    const maxPrefetchBytes = 100_000;
    const reader = hw.reader({ topic: 'orders', maxPrefetchBytes });
    const first = reader[Symbol.asyncIterator]().next();
    await cluster.time.advance(200);
    cluster.unhang(2);
    await cluster.run(first);
    // Too soon for a second grant of credit to have delivered anything.
    await cluster.time.advance(cluster.latencyMs);
    expect(reader.bufferedBytes).toBeGreaterThan(maxPrefetchBytes / 4);
  });
});

describe('reader failover', () => {
  beforeEach(() => {
    cluster = new FakeCluster();
  });

  afterEach(() => cluster.close());

  it('continues without gaps or duplicates after the leader crashes', async () => {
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

  it('moves from a hung leader as soon as a new one is elected', async () => {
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

  it('detects a hung follower without a metadata change', async () => {
    const hw = await withRecords(cluster, 10);
    const { texts } = collect(hw, { topic: 'orders', readFrom: 'nearest', rack: 'rack-3' });
    await cluster.time.advance(50);
    expect(texts).toEqual(numbers(0, 10));
    cluster.hang(3);
    await writeRecords({ cluster, hw }, 10, 20);
    await cluster.time.advance(15_000);
    expect(texts).toEqual(numbers(0, 20));
  });

  it('reconnects to a broker that lost power during the handshake', async () => {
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

  it('moves all partitions when their broker returns at a new address', async () => {
    const hw = await withRecords(cluster, 30, 3);
    const topic = cluster.topics.get('orders');
    for (const partition of [0, 1, 2]) if (topic !== undefined) cluster.elect(topic, partition, 1);
    const { texts } = collect(hw, { topic: 'orders', readFrom: 'nearest', rack: 'rack-1' });
    await cluster.time.advance(50);
    cluster.hang(1);
    cluster.start(1, 'elsewhere');
    // The new partition discovers the new address before the old connection is known to be dead.
    topic?.partitions.push(new FakePartition());
    if (topic !== undefined) cluster.elect(topic, 3, 1);
    await cluster.time.advance(1_000);
    await writeRecords({ cluster, hw }, 30, 60, 3);
    await cluster.time.advance(60_000);
    expect(texts.map(Number).sort((a, b) => a - b)).toEqual(numbers(0, 60).map(Number));
  });

  it('resets an out-of-range offset once despite repeated metadata updates', async () => {
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    const [partition] = topic?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(10);
    // The offset reset goes to the leader, which hangs.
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
    ['the start offset lookup', {}],
    ['an offset reset', { from: { offset: 0n }, readFrom: 2, onOutOfRange: 'earliest' }],
  ] as const)('fails with UNKNOWN_TOPIC if the topic is deleted during %s', async (_, options) => {
    const hw = await withRecords(cluster, 30);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(10);
    const leader = cluster.brokers.get(nodeId(1));
    const { failed } = collect(hw, { topic: 'orders', ...options });
    const wasQueried = () => leader !== undefined && leader.offsetCalls > 0;
    while (!wasQueried()) await cluster.time.advance(0.05);
    cluster.network.hold('b1', 'client');
    cluster.topics.delete('orders');
    cluster.changed();
    await cluster.time.advance(200);
    cluster.network.release('b1', 'client');
    expect(await cluster.run(rejection(failed), 10_000)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  });

  it('closes promptly while all brokers hang', async () => {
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

  it('reads a partition that was added without a leader once it has one', async () => {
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
});

describe("a reader's offset reset", () => {
  afterEach(() => cluster.close());

  it('happens only once when retention deletes its position during a broker outage', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 10);
    const { texts } = collect(hw, { topic: 'orders', readFrom: 2, onOutOfRange: 'earliest' });
    await cluster.time.advance(50);
    cluster.network.crash('b2', true);
    await writeRecords({ cluster, hw }, 10, 40);
    await cluster.time.advance(10_000);
    const topic = cluster.topics.get('orders');
    const [partition] = topic?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(20);
    // The metadata update cuts the backoff short. Its timer then fires while the reset waits for a
    // leader.
    cluster.start(2);
    if (topic !== undefined) cluster.elect(topic, 0, undefined);
    await cluster.time.advance(3_000);
    if (topic !== undefined) cluster.elect(topic, 0, 1);
    await cluster.time.advance(3_000);
    expect(texts).toEqual([...numbers(0, 10), ...numbers(20, 40)]);
  });

  it('marks a partition as caught up if the new offset is past the requested end', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 30, 2);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(20);
    const range = { from: { offset: 0n }, to: { offset: 15n } };
    const reader = hw.reader({ topic: 'orders', ...range, onOutOfRange: 'earliest' });
    const values = valuesOf(reader);
    await cluster.run(reader.caughtUp(), 5_000);
    await cluster.run(reader.close());
    expect(await values).toEqual(numbers(10, 20));
  });
});

describe('Fetcher error handling', () => {
  /** A reader that has read ten records from broker 1, and follows. */
  async function following() {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 10);
    const reading = collect(hw, { topic: 'orders' });
    await cluster.time.advance(50);
    return { cluster, topic, hw, ...reading };
  }

  it('starts the unknown-topic timeout only after the broker is back from an outage', async () => {
    const { cluster, hw, texts } = await following();
    cluster.network.crash('b1', true);
    await cluster.time.advance(20_000);
    cluster.start(1);
    cluster.broker(1).partitionError = 'UNKNOWN_TOPIC';
    await cluster.time.advance(3_000);
    cluster.broker(1).partitionError = undefined;
    await writeRecords({ cluster, hw }, 10, 20);
    await cluster.time.advance(2_000);
    expect(texts).toEqual(numbers(0, 20));
  });

  it('fails if the broker keeps reporting UNKNOWN_PARTITION', async () => {
    const { cluster, failed } = await following();
    cluster.broker(1).partitionError = 'UNKNOWN_PARTITION';
    cluster.broker(1).endFetches(new HighwaterError('CONNECTION_LOST', 'gone'));
    expect(await cluster.run(rejection(failed), 15_000)).toMatchObject({
      code: 'UNKNOWN_PARTITION',
      details: { topic: 'orders', partition: '0' },
    });
  });

  it.each([
    ['a wrong byte', (bytes: Buffer) => Buffer.concat([bytes.subarray(0, -1), Buffer.from('?')])],
    ['its end missing', (bytes: Buffer) => bytes.subarray(0, -1)],
  ])('refetches a batch that arrives with %s', async (_, corrupt) => {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 30);
    const batches = topic.partitions[0]?.batches ?? [];
    const [, intact] = batches;
    if (intact === undefined) throw new Error('expected three batches');
    batches[1] = { ...intact, bytes: corrupt(intact.bytes) };
    const { texts } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(500);
    expect(texts).toEqual(numbers(0, 10));
    batches[1] = intact;
    await cluster.time.advance(2_000);
    expect(texts).toEqual(numbers(0, 30));
  });

  it('waits indefinitely for a leader when a read without an end offset needs an offset reset', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 10);
    cluster.elect(topic, 0, undefined);
    const beyond = { topic: 'orders', from: { offset: 50n }, readFrom: 2 };
    const { texts } = collect(hw, { ...beyond, onOutOfRange: 'earliest' });
    await cluster.time.advance(40_000);
    expect(texts).toEqual([]);
    cluster.elect(topic, 0, 1);
    await cluster.time.advance(2_000);
    expect(texts).toEqual(numbers(0, 10));
  });

  it('fails a read with an end offset if it needs an offset reset and no leader is elected', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 10);
    cluster.elect(topic, 0, undefined);
    const beyond = { topic: 'orders', from: { offset: 50n }, to: { offset: 60n }, readFrom: 2 };
    const { failed } = collect(hw, { ...beyond, onOutOfRange: 'earliest' });
    expect((await cluster.run(rejection(failed), 40_000)).code).toBe('LEADER_NOT_AVAILABLE');
  });

  it('reports OFFSET_OUT_OF_RANGE if neither the nearby replica nor the leader has the offset', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 20);
    for (const partition of topic.partitions) partition.start = offset(10);
    const nearby = { topic: 'orders', readFrom: 'nearest', rack: 'rack-3' } as const;
    const { failed } = collect(hw, { ...nearby, from: { offset: 5n } });
    expect((await cluster.run(rejection(failed), 5_000)).code).toBe('OFFSET_OUT_OF_RANGE');
  });

  it('accepts a start position from a leader epoch that the client has not seen yet', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 10);
    cluster.elect(topic, 0, 2);
    const from = { offset: 8n, leaderEpoch: 2 };
    const records = await cluster.run(readAll(hw, { topic: 'orders', from, to: { offset: 10n } }));
    expect(records.map((record) => record.text())).toEqual(['8', '9']);
  });
});
