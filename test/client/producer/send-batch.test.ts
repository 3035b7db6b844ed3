import { afterEach, describe, expect, it } from 'vitest';
import type { ProducerOptions, ProducerRecord } from '../../../client/index.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

describe('atomic sendBatch', () => {
  afterEach(() => cluster.close());

  async function setUp(partitions = 1) {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', partitions);
    const hw = await cluster.connect();
    return { topic, producer: hw.producer({ acks: 'leader' }), partition: topic.partitions[0] };
  }

  it('writes its records to one partition in a batch that no other send shares', async () => {
    const { producer, partition } = await setUp();
    void producer.send({ topic: 'orders', value: 'before' });
    const records = ['a', 'b', 'c'].map((value) => ({ topic: 'orders', value }));
    const atomic = producer.sendBatch(records, { atomic: true });
    await cluster.time.settle();
    void producer.send({ topic: 'orders', value: 'behind' });
    await cluster.run(Promise.all([atomic, producer.flush()]));
    expect(partition?.batches.map(({ header }) => header.recordCount)).toEqual([1, 3, 1]);
    const wide = [{ topic: 'orders' }, { topic: 'orders', partition: 0 }];
    const error = await cluster.run(rejection(producer.sendBatch(wide, { atomic: true })));
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
  });

  it.each([
    ['known', 'orders'],
    ['created meanwhile', 'later'],
  ])('keeps its order and is covered by flush when the topic is %s', async (_, topic) => {
    const { producer } = await setUp();
    void producer.send({ topic, value: '1' });
    void producer.sendBatch([{ topic, value: '2' }], { atomic: true });
    void producer.send({ topic, value: '3' });
    const flushed = producer.flush();
    if (!cluster.topics.has(topic)) cluster.createTopic(topic);
    await cluster.run(flushed);
    expect(cluster.topics.get(topic)?.partitions[0]?.values()).toEqual(['1', '2', '3']);
  });

  it('writes only at expectedOffset, even across a retry', async () => {
    const { producer, partition } = await setUp();
    const write = (value: string, expectedOffset: bigint) =>
      producer.sendBatch([{ topic: 'orders', value }], { expectedOffset });
    await cluster.run(write('0', 0n));
    const error = await cluster.run(rejection(write('never', 0n)));
    expect(error).toMatchObject({ code: 'OFFSET_MISMATCH', outcome: 'not-written' });
    if (partition !== undefined) partition.isAckHeld = true;
    const retried = write('1', 1n);
    await cluster.time.advance(20);
    cluster.network.disconnect('client', 'b1');
    if (partition !== undefined) partition.isAckHeld = false;
    const sent = await cluster.run(retried, 5_000);
    expect(sent.ranges).toMatchObject([{ baseOffset: 1n, isDuplicate: true }]);
    expect(partition?.values()).toEqual(['0', '1']);
  });

  it('rejects expectedOffset with acks=none', async () => {
    const { producer, partition } = await setUp();
    const options = { expectedOffset: 0n, acks: 'none' } as const;
    const error = await rejection(producer.sendBatch([{ topic: 'orders', value: '0' }], options));
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
    expect(partition?.values()).toEqual([]);
  });
});

describe('sendBatch results', () => {
  afterEach(() => cluster.close());

  it('report the written range of each partition', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 3);
    const hw = await cluster.connect();
    const producer = hw.producer({ compression: 'gzip' });
    const records = Array.from({ length: 90 }, (_, n) => ({
      topic: 'orders',
      partition: n % 3,
      value: `record ${n} of the batch`,
    }));
    const sent = await cluster.run(producer.sendBatch(records));
    expect(sent.count).toBe(90);
    expect(sent.ranges.map((range) => range.count)).toEqual([30, 30, 30]);
    expect(topic.partitions[1]?.values()).toHaveLength(30);
  });
});

describe('a large sendBatch', () => {
  afterEach(() => cluster.close());

  /** 10 MB in 1 KB records, which takes several time slices. */
  const count = 10_000;

  async function setUp() {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    const records = Array.from({ length: count }, (_, at) => ({
      topic: 'orders',
      value: String(at).padEnd(1_000),
    }));
    const stored = (): string[] =>
      (topic.partitions[0]?.values() ?? []).slice(1).map((value) => value.trim());
    return { producer, records, stored };
  }

  const inOrder = Array.from({ length: count }, (_, at) => String(at));

  it('stays ahead of later sends although it is buffered over several event-loop ticks', {
    tags: 'slow',
  }, async () => {
    const { producer, records, stored } = await setUp();
    const sent = producer.sendBatch(records);
    const later = producer.send({ topic: 'orders', value: 'later' });
    const alsoLater = producer.sendBatch([{ topic: 'orders', value: 'also later' }]);
    expect(producer.bufferedBytes).toBeLessThan(4_000_000);
    expect((await cluster.run(sent)).count).toBe(count);
    await cluster.run(Promise.all([later, alsoLater]));
    expect(stored()).toEqual([...inOrder, 'later', 'also later']);
  });

  it('completes even if the array is emptied and the producer is closed', {
    tags: 'slow',
  }, async () => {
    const { producer, records, stored } = await setUp();
    const sent = producer.sendBatch(records);
    records.length = 0;
    await cluster.run(producer.close());
    expect((await cluster.run(sent)).count).toBe(count);
    expect(stored()).toEqual(inOrder);
  });

  it('is covered by a flush that starts before all records are appended', async () => {
    const { producer, records, stored } = await setUp();
    void producer.sendBatch(records);
    await cluster.run(producer.flush());
    expect(stored()).toEqual(inOrder);
  });

  it('skips aborted or invalid records and writes the others', { tags: 'slow' }, async () => {
    const { producer, records, stored } = await setUp();
    const stop = new AbortController();
    const aborted = rejection(producer.sendBatch(records, { signal: stop.signal }));
    stop.abort();
    expect((await cluster.run(aborted)).code).toBe('CANCELLED');
    const wrong = [
      { topic: 'orders', value: 1 as never },
      { topic: 'orders', value: 'right' },
    ];
    const failed = await cluster.run(rejection(producer.sendBatch(wrong)));
    expect(failed).toMatchObject({
      code: 'INVALID_REQUEST',
      details: { written: '1', failed: '1' },
    });
    await cluster.run(producer.flush());
    expect(stored().at(-1)).toBe('right');
    expect(stored().length).toBeLessThan(count);
  });

  it('fails only the affected record when a property getter throws partway through', {
    tags: 'slow',
  }, async () => {
    const { producer, records, stored } = await setUp();
    const throwing = {
      topic: 'orders',
      get value(): string {
        throw new Error('detached');
      },
    };
    const sent = rejection(producer.sendBatch(records.with(count - 2, throwing)));
    const details = { written: String(count - 1), failed: '1' };
    expect(await cluster.run(sent)).toMatchObject({ details });
    expect(stored()).toEqual(inOrder.toSpliced(count - 2, 1));
  });
});

describe('Producer.sendBatch', () => {
  const numbers = Array.from({ length: 12 }, (_, n) => n);

  it.each<[string, (n: number) => Partial<ProducerRecord>, ProducerOptions]>([
    ['key', (n) => ({ key: `key ${n}` }), {}],
    ['number', (n) => ({ partition: n % 3 }), {}],
    ['topic', (n) => ({ topic: n % 2 === 0 ? 'orders' : 'wide', partition: 0 }), {}],
    ['partitioner', () => ({}), { partitioner: ({ value }, count) => Number(value) % count }],
  ])('routes each record by its %s, as send does', async (_, routing, options) => {
    const { cluster, hw } = await ordersCluster();
    cluster.createTopic('wide', 3);
    const partitions = [...cluster.topics.values()].flatMap((topic) => topic.partitions);
    const producer = hw.producer(options);
    // Start with a keyless record, to check that the others do not simply join its batch.
    const keyless = { topic: 'wide', value: '0' };
    const records = numbers.map((n) => ({ topic: 'wide', value: String(n + 1), ...routing(n) }));
    const written = () =>
      partitions.map((partition) => partition.values().filter((value) => value !== '0'));
    for (const record of records) await cluster.run(producer.send(record));
    const alone = written();
    await cluster.run(producer.sendBatch([keyless, ...records]));
    expect(written()).toEqual(alone.map((values) => [...values, ...values]));
  });

  it.each([
    ['INVALID_RECORD', 'INVALID_RECORD', 'not-written'],
    ['INVALID_RECORD', 'INTERNAL', 'maybe-written'],
    ['INVALID_RECORD', undefined, 'maybe-written'],
  ] as const)(
    'reports partition errors %s and %s as %s overall',
    async (first, second, outcome) => {
      const { cluster, topic, hw } = await ordersCluster();
      cluster.grow(topic, 2);
      await cluster.time.advance(1);
      topic.partitions[0]?.produceErrors.push(first);
      if (second !== undefined) topic.partitions[1]?.produceErrors.push(second);
      const sent = hw
        .producer()
        .sendBatch([0, 1].map((partition) => ({ topic: 'orders', partition })));
      expect(await cluster.run(rejection(sent))).toMatchObject({ code: first, outcome });
    },
  );

  it('reports its own offsets when it shares a batch with another send', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    const producer = hw.producer();
    const record = { topic: 'orders' };
    void producer.send(record);
    const { ranges } = await cluster.run(producer.sendBatch([record, record]));
    expect(topic.partitions[0]?.batches).toHaveLength(1);
    expect(ranges).toMatchObject([{ baseOffset: 1n, count: 2, storedBy: [1], isFallback: false }]);
  });

  it.each([
    ['is invalid', { topic: 'orders', timestamp: -1 }],
    ['is for another topic', { topic: 'other' }],
  ])('writes nothing of a conditional batch if a record %s', async (_, invalid) => {
    const { cluster, topic, hw } = await ordersCluster();
    const sent = hw.producer().sendBatch([{ topic: 'orders' }, invalid], { expectedOffset: 0n });
    expect(await cluster.run(rejection(sent))).toMatchObject({ code: 'INVALID_REQUEST' });
    expect(topic.partitions[0]?.end).toBe(0);
  });
});
