import { afterEach, describe, expect, it } from 'vitest';
import { streamClosedError } from '../../../client/connection/stream-errors.ts';
import type { ProducerRetry } from '../../../client/index.ts';
import { maxLingerMs } from '../../../client/producer/core/linger.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

describe('producer request batching', () => {
  afterEach(() => cluster.close());

  const requestCount = (id: number) => cluster.brokers.get(nodeId(id))?.requests ?? 0;

  it('sends immediately when idle and batches under load', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    expect(requestCount(1)).toBe(1);
    const sends = Array.from({ length: 10_000 }, (_, n) =>
      producer.send({ topic: 'orders', value: String(n) }),
    );
    await cluster.run(Promise.all(sends));
    expect(requestCount(1)).toBeLessThan(10);
    expect(topic.partitions[0]?.values().slice(1)).toEqual(sends.map((_, n) => String(n)));
  });

  it('combines the partitions of one leader in one request', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 50);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const sends = Array.from({ length: 50 }, (_, partition) =>
      producer.send({ topic: 'orders', partition, value: 'v' }),
    );
    await cluster.run(Promise.all(sends));
    expect(requestCount(1)).toBe(1);
  });

  it('does not let a small batch jump ahead of one that did not fit the request', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 3);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const acknowledged: number[] = [];
    const large = 'v'.repeat(limits.maxCoalescedBytes * 0.6);
    const sends = [large, large, 'small'].map((value, partition) =>
      producer.send({ topic: 'orders', partition, value }).then(() => acknowledged.push(partition)),
    );
    await cluster.run(Promise.all(sends));
    expect(acknowledged).toEqual([0, 1, 2]);
  });

  it('does not linger when several batches of one partition fill a request', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const targetBatchBytes = limits.targetRpcMessageBytes / 2;
    const producer = hw.producer({ targetBatchBytes });
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    const beganMs = cluster.clientClock.now();
    const value = 'v'.repeat(targetBatchBytes);
    const records = Array.from({ length: 20 }, () => ({ topic: 'orders', value }));
    await cluster.run(producer.sendBatch(records));
    expect(cluster.clientClock.now() - beganMs).toBeLessThan(maxLingerMs);
  });
});

describe('a producer with a leaderless partition', () => {
  const record = { topic: 'orders', value: Buffer.alloc(10_000) };

  afterEach(() => cluster.close());

  it('learns of the new leader even if the broker it gets metadata from hangs', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    cluster.elect(topic, 0, undefined);
    const producer = (await cluster.connect({ brokers: ['b1:9092'] })).producer();
    const sent = producer.send(record);
    await cluster.time.advance(100);
    cluster.hang(1);
    cluster.elect(topic, 0, 2);
    expect(await cluster.run(sent, 3_000)).toMatchObject({ offset: 0n });
  });
});

describe('producer failover', () => {
  afterEach(() => cluster.close());

  const values = (topic: FakeTopic) => topic.partitions[0]?.values() ?? [];

  function sendAll(
    producer: { send(record: { topic: string; value: string }): Promise<unknown> },
    from: number,
    to: number,
  ): Promise<unknown>[] {
    return Array.from({ length: to - from }, (_, n) =>
      producer.send({ topic: 'orders', value: String(from + n) }),
    );
  }

  const numbers = (to: number) => Array.from({ length: to }, (_, n) => String(n));

  it('delivers records once and in order after the leader crashes', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const retries: ProducerRetry[] = [];
    const producer = hw.producer({ onRetry: (retry) => retries.push(retry) });
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    expect(retries).toEqual([]);
    const sends = sendAll(producer, 5, 10);
    await cluster.time.advance(0.3);
    cluster.network.crash('b1', true);
    cluster.brokers.delete(nodeId(1));
    sends.push(...sendAll(producer, 10, 15));
    await cluster.time.advance(400);
    cluster.elect(topic, 0, 2);
    await cluster.run(Promise.all(sends), 200);
    expect(values(topic)).toEqual(numbers(15));
    const expectedError = { code: 'CONNECTION_LOST', outcome: 'maybe-written' };
    expect(retries[0]).toMatchObject({ topic: 'orders', partition: 0, error: expectedError });
  });

  it('reports the disconnect when another producer drops the connection they share', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const messages = new Set<string>();
    const onRetry = ({ error }: ProducerRetry) => messages.add(error.message);
    const options = { onRetry, deliveryTimeoutMs: 5_000 };
    const [first, second] = [hw.producer(options), hw.producer(options)];
    await cluster.run(Promise.all([...sendAll(first, 0, 1), ...sendAll(second, 0, 1)]));
    cluster.network.hold('b1', 'client');
    const sends = sendAll(first, 1, 2);
    await cluster.time.advance(500);
    await cluster.run(Promise.allSettled([...sends, ...sendAll(second, 1, 2)]));
    expect([...messages]).toEqual([
      'b1:9092: the broker did not respond to a health probe; closing the connection',
      'b1:9092: the connection to the broker was dropped',
    ]);
  });

  it('reports a missing leader to onRetry and in the timeout error', async () => {
    cluster = new FakeCluster();
    cluster.elect(cluster.createTopic('orders'), 0, undefined);
    const hw = await cluster.connect();
    const retries: ProducerRetry[] = [];
    const onRetry = (retry: ProducerRetry) => retries.push(retry);
    const producer = hw.producer({ onRetry, deliveryTimeoutMs: 5_000 });
    const error = await cluster.run(rejection(producer.send({ topic: 'orders', value: 'v' })));
    expect(error.message).toContain('the partition has no leader');
    expect(error.outcome).toBe('not-written');
    expect(retries[0]).toMatchObject({ partition: 0, error: { code: 'LEADER_NOT_AVAILABLE' } });
  });

  it.each([
    [
      'throws',
      (): void => {
        throw new Error('listener failed');
      },
    ],
    ['rejects', () => Promise.reject(new Error('listener failed'))],
  ])('warns and continues when onRetry %s', async (_, onRetry) => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    cluster.elect(topic, 0, undefined);
    const hw = await cluster.connect();
    const sent = hw.producer({ onRetry }).send({ topic: 'orders', value: 'v' });
    await cluster.time.advance(1_000);
    cluster.elect(topic, 0, 2);
    expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
    expect(cluster.warnings).toEqual([
      "HIGHWATER_ON_RETRY_FAILED: The producer's onRetry callback failed: Error: listener failed",
    ]);
  });

  it('routes keyless records around a hung leader', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 6);
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    cluster.hang(1);
    let acknowledged = 0;
    const sends: Promise<unknown>[] = [];
    for (let round = 0; round < 40; round++) {
      const sent = producer.send({ topic: 'orders', value: String(5 + round) });
      sends.push(sent.then(() => acknowledged++));
      await cluster.time.advance(10);
    }
    // It takes one stuck record on each of its two partitions to notice the hung leader.
    expect(acknowledged).toBeGreaterThanOrEqual(38);
    for (const partition of [0, 3]) cluster.elect(topic, partition, 2);
    await cluster.run(Promise.all(sends), 3_000);
    const all = topic.partitions.flatMap((partition) => partition.values());
    expect(
      all
        .map(Number)
        .sort((a, b) => a - b)
        .map(String),
    ).toEqual(numbers(45));
  });

  it('resends in-flight batches to the successor of a hung leader', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    cluster.hang(1);
    const sends = sendAll(producer, 5, 10);
    await cluster.time.advance(1_000);
    cluster.elect(topic, 0, 2);
    await cluster.run(Promise.all(sends), 3_000);
    expect(values(topic)).toEqual(numbers(10));
  });

  it('detects a hung leader even while new requests keep being sent to it', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 40);
    for (const partition of topic.partitions) partition.elect(nodeId(1));
    const hw = await cluster.connect({ brokers: ['b1:9092'] });
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders' }));
    cluster.hang(1);
    for (const partition of topic.partitions) partition.elect(nodeId(2));
    cluster.changed();
    const sends: Promise<unknown>[] = [];
    for (let partition = 0; partition < 40; partition++) {
      sends.push(producer.send({ topic: 'orders', partition }));
      await cluster.time.advance(100);
    }
    await cluster.run(Promise.all(sends), 100);
  });

  it('reconnects to a leader that hung for this client only', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 5)));
    cluster.hang(1);
    const sends = sendAll(producer, 5, 10);
    await cluster.time.advance(5_000);
    cluster.network.release('client', 'b1');
    cluster.network.release('b1', 'client');
    await cluster.run(Promise.all(sends), 5_000);
    expect(values(topic)).toEqual(numbers(10));
  });

  it('resumes on a new connection after dropping a stream that was blocked by backpressure', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders', 4);
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    cluster.hang(1);
    const value = Buffer.alloc(limits.targetRpcMessageBytes);
    const count = (2 * limits.maxRpcStreamBufferBytes) / value.length;
    const sends = Array.from({ length: count }, (_, n) =>
      producer.send({ topic: 'orders', partition: n % 4, value }),
    );
    await cluster.time.advance(5_000);
    cluster.unhang(1);
    await cluster.run(Promise.all(sends), 5_000);
    expect(topic.partitions.flatMap((partition) => partition.values())).toHaveLength(1 + count);
  });

  it('does not resend to a live leader that is slow to acknowledge', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const [partition] = topic.partitions;
    const hw = await cluster.connect();
    const producer = hw.producer();
    if (partition !== undefined) partition.isAckHeld = true;
    const sends = sendAll(producer, 0, 3);
    await cluster.time.advance(20_000);
    partition?.releaseAcks();
    await cluster.run(Promise.all(sends), 100);
    expect(values(topic)).toEqual(numbers(3));
    expect(cluster.brokers.get(nodeId(1))?.requests).toBe(1);
  });

  it('retries at the leader named in the metadata after NOT_LEADER', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 2)));
    topic.partitions[0]?.elect(nodeId(3));
    const sends = sendAll(producer, 2, 4);
    await cluster.time.advance(300);
    cluster.changed();
    await cluster.run(Promise.all(sends), 300);
    expect(values(topic)).toEqual(numbers(4));
  });

  it('fails only the records with an unknown outcome when the new leader has lost data', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const [partition] = topic.partitions;
    const hw = await cluster.connect();
    const producer = hw.producer({ acks: 'leader' });
    await cluster.run(Promise.all(sendAll(producer, 0, 2)));
    if (partition !== undefined) partition.isAckHeld = true;
    const lost = sendAll(producer, 2, 4).map((send) => rejection(send));
    await cluster.time.advance(50);
    if (partition !== undefined) partition.isAckHeld = false;
    cluster.elect(topic, 0, 2, 2);
    const errors = await cluster.run(Promise.all(lost), 5_000);
    for (const error of errors) expect(error.outcome).toBe('maybe-written');
    for (const error of errors) expect(error.message).toContain('not retrying');
    await cluster.run(Promise.all(sendAll(producer, 4, 6)), 5_000);
    expect(values(topic)).toEqual(['4', '5']);
  });

  it('retries transient errors without losing, duplicating or reordering records', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    topic.partitions[0]?.produceErrors.push(
      'NOT_ENOUGH_REPLICAS',
      'NOT_ENOUGH_REPLICAS',
      'LEASE_LOST',
    );
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(Promise.all(sendAll(producer, 0, 20)), 5_000);
    expect(values(topic)).toEqual(numbers(20));
  });

  it('deduplicates a batch whose response was overtaken by many later ones', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 2);
    const [quick, slow] = topic.partitions;
    cluster.elect(topic, 1, 1);
    const producer = (await cluster.connect()).producer();
    if (slow !== undefined) slow.isAckHeld = true;
    const sends = [producer.send({ topic: 'orders', partition: 1 })];
    const values = Array.from({ length: 8 }, (_, index) => String(index));
    for (const value of values) {
      sends.push(producer.send({ topic: 'orders', partition: 0, value }));
      await cluster.time.advance(10);
    }
    cluster.hang(1);
    slow?.releaseAcks();
    for (const partition of [0, 1]) cluster.elect(topic, partition, 2);
    const receipts = await cluster.run(Promise.all(sends));
    expect(receipts[1]).toMatchObject({ offset: 0n, isDuplicate: true });
    expect(quick?.values()).toEqual(values);
  });
});

describe('a producer after a leader change', () => {
  it('sends a lingering record to the new leader', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    cluster.grow(topic, 3);
    cluster.elect(topic, 1, 1);
    const producer = hw.producer({ acks: 'none', closeTimeoutMs: 100 });
    const send = (partition: number, value: string) =>
      producer.send({ topic: 'orders', partition, value });
    // Records linger while a request is in flight.
    for (const partition of topic.partitions.slice(2)) partition.isAckHeld = true;
    producer.send({ topic: 'orders', partition: 2 }, { acks: 'all' }).catch(() => undefined);
    await cluster.time.advance(50);
    const sends = [send(0, 'stays'), send(1, 'moves')];
    cluster.elect(topic, 1, 2);
    await cluster.time.advance(1);
    sends.push(send(0, 'x'.repeat(limits.targetRpcMessageBytes)));
    await cluster.run(Promise.all(sends));
    await cluster.time.advance(10);
    expect(topic.partitions[1]?.values()).toEqual(['moves']);
  });

  it('reroutes acks=none records when the hung leader also served the metadata', async () => {
    const { cluster, topic } = await ordersCluster();
    const hw = await cluster.connect({ brokers: ['b1:9092'] });
    const producer = hw.producer({ acks: 'none', closeTimeoutMs: 100 });
    await cluster.run(producer.send({ topic: 'orders' }));
    await cluster.time.advance(10);
    cluster.hang(1);
    cluster.elect(topic, 0, 2);
    for (let tenth = 0; tenth <= 30; tenth++) {
      await cluster.run(producer.send({ topic: 'orders', value: String(tenth) }));
      await cluster.time.advance(100);
    }
    expect(topic.partitions[0]?.values()).toContain('30');
  });

  it('reuses one error object for all leaderless partitions', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    cluster.grow(topic, 3);
    const partitions = [0, 1, 2];
    for (const partition of partitions) cluster.elect(topic, partition, undefined);
    await cluster.time.advance(10);
    const retries: ProducerRetry[] = [];
    const producer = hw.producer({ onRetry: (retry) => retries.push(retry) });
    const sent = producer.sendBatch(
      partitions.map((partition) => ({ topic: 'orders', partition })),
    );
    await cluster.time.advance(2_000);
    expect(new Set(retries.map(({ partition }) => partition))).toEqual(new Set(partitions));
    expect(new Set(retries.map(({ error }) => error)).size).toBe(1);
    for (const partition of partitions) cluster.elect(topic, partition, 2);
    await cluster.run(sent);
  });

  it.each([
    ['an acknowledgement', []],
    ['a rejection', ['INVALID_RECORD' as const]],
  ])('ignores %s that arrives late from the former leader', async (_, errors) => {
    const { cluster, topic, hw } = await ordersCluster();
    const producer = hw.producer({ acks: 'leader' });
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    topic.partitions[0]?.produceErrors.push(...errors);
    cluster.network.hold('b1', 'client');
    cluster.network.hold('client', 'b2');
    const sent = producer.send({ topic: 'orders', value: 'second' });
    await cluster.time.advance(10);
    cluster.elect(topic, 0, 2, 1 - errors.length);
    await cluster.time.advance(2_500);
    cluster.unhang(1);
    await cluster.time.advance(10);
    cluster.unhang(2);
    expect(await cluster.run(sent)).toMatchObject({ offset: 1n, storedBy: [2] });
    expect(topic.partitions[0]?.values()).toEqual(['first', 'second']);
  });
});

describe('the error for a closed produce stream', () => {
  it.each([
    ['CONNECTION_LOST', 'not-written', 'CONNECTION_LOST', 'not-written'],
    ['CONNECTION_LOST', 'maybe-written', 'CONNECTION_LOST', 'maybe-written'],
    ['OVERLOADED', 'not-written', 'CONNECTION_LOST', 'maybe-written'],
    ['CLOSED', 'not-written', 'CONNECTION_LOST', 'maybe-written'],
    ['UNAUTHENTICATED', 'not-written', 'UNAUTHENTICATED', 'not-written'],
  ] as const)('maps %s (%s) to %s (%s)', (end, streamOutcome, code, outcome) => {
    const reason = new HighwaterError(end, 'the end', { outcome: streamOutcome });
    expect(streamClosedError(reason, 'b1:9092')).toMatchObject({ code, outcome });
  });

  it.each(['b1:9092: another node has this address now', 'another node has this address now'])(
    'includes the broker address once for "%s"',
    (text) => {
      const { message } = streamClosedError(new HighwaterError('CONNECTION_LOST', text), 'b1:9092');
      expect(message).toBe('b1:9092: another node has this address now');
    },
  );
});
