import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { RecordBacklog } from '../../../client/producer/record-backlog.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;

describe('producer buffer memory limit', () => {
  const maxBufferBytes = 64 * 1024;

  afterEach(() => cluster.close());

  /** `fill` exhausts the producer's memory by holding back an acknowledgement. */
  async function setUp() {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer({ maxBufferBytes });
    const fill = () => {
      for (const partition of topic.partitions) partition.isAckHeld = true;
      return producer.send({ topic: 'orders', value: Buffer.alloc(maxBufferBytes) });
    };
    const freeMemory = (): void => {
      for (const partition of topic.partitions) partition.releaseAcks();
    };
    return { producer, partition: topic.partitions[0], fill, freeMemory };
  }

  it('wastes under 30% of memory when 100 partitions fill at once', async () => {
    const partitions = 100;
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', partitions);
    const producer = (await cluster.connect()).producer();
    const value = Buffer.alloc(1_000);
    await cluster.run(producer.send({ topic: 'orders', value }));
    const count = 80 * partitions;
    const sends = Array.from({ length: count }, (_, at) =>
      producer.send({ topic: 'orders', partition: at % partitions, value }),
    );
    expect(producer.bufferedBytes).toBeGreaterThan(count * value.length);
    expect(producer.bufferedBytes).toBeLessThan(1.3 * count * value.length);
    await cluster.run(Promise.all(sends));
    expect(producer.bufferedBytes).toBe(0);
  });

  it('admits a record larger than the whole buffer', async () => {
    cluster = new FakeCluster();
    const [partition] = cluster.createTopic('orders').partitions;
    const producer = (await cluster.connect()).producer({ maxBufferBytes: 25_000 });
    const large = { topic: 'orders', value: 'v'.repeat(30_000) };
    await cluster.run(Promise.all([producer.send(large), producer.send(large)]));
    expect(partition?.values()).toHaveLength(2);
  });

  it('frees the memory of a queued record that fails with UNKNOWN_PARTITION', async () => {
    const { producer, fill, freeMemory } = await setUp();
    for (let round = 0; round < 4; round++) {
      const filling = fill();
      await cluster.time.advance(200);
      const wrong = { topic: 'orders', partition: 7, value: Buffer.alloc(maxBufferBytes / 2) };
      const failure = rejection(producer.send(wrong));
      freeMemory();
      expect((await cluster.run(failure)).code).toBe('UNKNOWN_PARTITION');
      await cluster.run(filling);
    }
  });

  it.each([{ atomic: true }, { atomic: false }])(
    'fails a sendBatch as not-written if it is aborted while waiting for memory: %o',
    async ({ atomic }) => {
      const { producer, fill, freeMemory } = await setUp();
      const filling = fill();
      await cluster.time.advance(200);
      const stop = new AbortController();
      const records = [1, 2].map(() => ({ topic: 'orders', value: 'v' }));
      const sent = rejection(producer.sendBatch(records, { atomic, signal: stop.signal }));
      await cluster.time.advance(100);
      stop.abort();
      const error = await cluster.run(sent, 100);
      expect(error.code).toBe('CANCELLED');
      expect(error.outcome).toBe('not-written');
      freeMemory();
      await cluster.run(filling);
    },
  );

  it('never writes a record that was aborted while waiting for memory', async () => {
    const { producer, partition, fill, freeMemory } = await setUp();
    const filling = fill();
    await cluster.time.advance(200);
    const stop = new AbortController();
    const sent = rejection(producer.send({ topic: 'orders' }, { signal: stop.signal }));
    stop.abort();
    expect(await cluster.run(sent, 100)).toMatchObject({
      code: 'CANCELLED',
      outcome: 'not-written',
    });
    freeMemory();
    await cluster.run(Promise.all([filling, producer.flush()]));
    expect(partition?.values()).toHaveLength(1);
  });

  it('keeps an atomic batch that waits for memory ahead of later sends', async () => {
    const { producer, partition, fill, freeMemory } = await setUp();
    const filling = fill();
    await cluster.time.advance(200);
    void producer.sendBatch([{ topic: 'orders', value: '1' }], { atomic: true });
    void producer.send({ topic: 'orders', value: '2' });
    freeMemory();
    await cluster.run(Promise.all([filling, producer.flush()]));
    expect(partition?.values().slice(1)).toEqual(['1', '2']);
  });

  it('fails an atomic batch as maybe-written if it is aborted after entering the buffer', async () => {
    const { producer, fill, freeMemory } = await setUp();
    const stop = new AbortController();
    const filling = fill();
    await cluster.time.advance(200);
    freeMemory();
    await cluster.run(filling);
    cluster.hang(1);
    const records = [{ topic: 'orders', value: 'v' }];
    const sent = rejection(producer.sendBatch(records, { atomic: true, signal: stop.signal }));
    await cluster.time.advance(100);
    stop.abort();
    expect(await cluster.run(sent, 100)).toMatchObject({
      code: 'CANCELLED',
      outcome: 'maybe-written',
    });
    cluster.unhang(1);
  });

  it('admits a sendBatch larger than the buffer when the topic metadata is not cached', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const producer = hw.producer({ maxBufferBytes });
    const records = Array.from({ length: 64 }, () => ({
      topic: 'new',
      value: Buffer.alloc(4_096),
    }));
    const sent = producer.sendBatch(records);
    cluster.createTopic('new');
    expect(await cluster.run(sent)).toMatchObject({ count: 64 });
  });

  it('makes flush wait for a record that needs first memory and then a topic lookup', async () => {
    const { producer, fill, freeMemory } = await setUp();
    const filling = fill();
    await cluster.time.advance(200);
    let isWritten = false;
    const sent = producer.send({ topic: 'new', value: 'v' }).then(() => {
      isWritten = true;
    });
    const flushed = producer.flush();
    freeMemory();
    await cluster.run(filling);
    cluster.createTopic('new');
    await cluster.run(flushed);
    expect(isWritten).toBe(true);
    await cluster.run(sent);
  });

  it('admits records as soon as compression frees memory', async () => {
    cluster = new FakeCluster();
    const [held] = cluster.createTopic('orders', 2).partitions;
    const hw = await cluster.connect();
    const producer = hw.producer({ maxBufferBytes, compression: 'gzip' });
    if (held !== undefined) held.isAckHeld = true;
    const value = Buffer.alloc(maxBufferBytes);
    const first = producer.send({ topic: 'orders', partition: 0, value });
    await cluster.run(producer.send({ topic: 'orders', partition: 1, value: 'v' }), 1_000);
    held?.releaseAcks();
    await cluster.run(first);
  });

  it('preserves the contents and timestamp of a record that waits for memory', async () => {
    const { producer, partition, fill, freeMemory } = await setUp();
    const filling = fill();
    await cluster.time.advance(200);
    const sentMs = Math.floor(cluster.clientClock.wall());
    const value = Buffer.from('first');
    const sent = [producer.send({ topic: 'orders', value })];
    value.write('other');
    sent.push(producer.send({ topic: 'orders', value }));
    await cluster.time.advance(10_000);
    freeMemory();
    await cluster.run(Promise.all([filling, ...sent]));
    expect(partition?.values().slice(1)).toEqual(['first', 'other']);
    expect(partition?.batches.at(-1)?.header.maxTimestamp).toBe(sentMs);
  });

  it('never fails senders that respect backpressure with OVERLOADED during a topic lookup', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const record = { topic: 'new', value: Buffer.alloc(1_000) };
    const sender = hw.producer({ maxBufferBytes });
    const writer = hw.producer({ maxBufferBytes }).writer();
    cluster.clientClock.after(500, () => void cluster.createTopic('new'));
    const sendAll = async (): Promise<unknown> => {
      const sent: Promise<unknown>[] = [];
      for (let count = 0; count < 100; count++) {
        await sender.ready();
        sent.push(sender.send(record));
      }
      return Promise.all(sent);
    };
    await cluster.run(sendAll());
    const other = { ...record, topic: 'newer' };
    cluster.clientClock.after(500, () => void cluster.createTopic('newer'));
    const writeAll = async (): Promise<unknown> => {
      for (let count = 0; count < 100; count++) await writer.write(other);
      return writer.flush();
    };
    expect(await cluster.run(writeAll())).toMatchObject({ written: 100 });
  });

  it('fails excess sends with OVERLOADED while brokers hang', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const maxBufferBytes = 1024 * 1024;
    const producer = hw.producer({ maxBufferBytes, closeTimeoutMs: 100 });
    for (let id = 1; id <= 3; id++) cluster.hang(id);
    let overloaded = 0;
    const errors = new Set<unknown>();
    let isReady = false;
    for (let n = 0; n < 5_000; n++) {
      producer.send({ topic: 'orders', value: Buffer.alloc(1024) }).catch((error: unknown) => {
        errors.add(error);
        if ((error as { code: string }).code === 'OVERLOADED') overloaded++;
      });
    }
    void producer.ready().then(() => {
      isReady = true;
    });
    await cluster.time.advance(1_000);
    expect(producer.bufferedBytes).toBeLessThan(maxBufferBytes + 1024 * 1024);
    expect(overloaded).toBeGreaterThan(2_000);
    expect(errors.size).toBe(1);
    expect(isReady).toBe(false);
    for (let id = 1; id <= 3; id++) {
      cluster.network.release('client', `b${id}`);
      cluster.network.release(`b${id}`, 'client');
    }
    await cluster.run(producer.flush(), 10_000);
    expect(isReady).toBe(true);
    expect(producer.bufferedBytes).toBe(0);
  });
});

describe('records waiting to enter the producer buffer', () => {
  const record = { topic: 'orders', value: 'v' };

  beforeEach(async () => {
    ({ cluster, topic, hw } = await ordersCluster());
  });

  it('are awaited by flush() even if their topic lookup completes in the same tick', async () => {
    const backlog = new RecordBacklog();
    const callbacks = {
      validate: () => undefined,
      onAppended: () => undefined,
      onFailed: () => undefined,
    };
    const send = {
      ...callbacks,
      acks: 'all' as const,
      records: [record],
      deadlineMs: 1,
      wallMs: 0,
    };
    backlog.parkForLookup(record, { send, next: 0, bytes: 0 });
    const flushed = backlog.flush().then(() => backlog.isEmpty);
    backlog.completeLookup(record, undefined);
    await cluster.time.advance(1);
    backlog.shift();
    expect(await flushed).toBe(true);
  });
});

describe('a producer after max.message.bytes is lowered', () => {
  beforeEach(async () => {
    ({ cluster, topic, hw } = await ordersCluster());
  });

  /** A value that barely compresses. */
  function value(index: number): string {
    const random = new SeededRandom(index);
    return [index, ...Array.from({ length: 8 }, () => random.uuid())].join(' ');
  }

  const numbers = Array.from({ length: 20 }, (_, index) => index);

  /** Batches the sends under the old limit, then lets them reach a broker with a lower one. */
  async function lowerLimitAfter(send: () => void): Promise<void> {
    cluster.hang(1);
    send();
    await cluster.time.advance(10);
    topic.config.set('max.message.bytes', '1024');
    cluster.unhang(1);
  }

  it.each(['none', 'gzip'] as const)(
    'splits pending batches, preserving order and offsets (compression %s)',
    async (compression) => {
      const producer = hw.producer({ compression });
      const sends: Promise<bigint>[] = [];
      let group: Promise<unknown> | undefined;
      let flushed: Promise<void> | undefined;
      await lowerLimitAfter(() => {
        for (const index of numbers)
          sends.push(
            producer.send({ topic: 'orders', value: value(index) }).then(({ offset }) => offset),
          );
        group = producer.sendBatch(
          numbers.map((index) => ({ topic: 'orders', value: value(20 + index) })),
        );
        flushed = producer.flush();
      });
      await cluster.run(flushed ?? Promise.resolve());
      const written = [...numbers, ...numbers.map((index) => 20 + index)];
      expect(topic.partitions[0]?.values()).toEqual(written.map(value));
      expect(await cluster.run(Promise.all(sends))).toEqual(numbers.map(BigInt));
      expect(await cluster.run(group ?? Promise.resolve())).toMatchObject({ count: 20 });
      expect(producer.bufferedBytes).toBe(0);
    },
  );

  it('fails an atomic batch instead of splitting it', async () => {
    const producer = hw.producer();
    let failed: Promise<unknown> | undefined;
    await lowerLimitAfter(() => {
      const records = numbers.map((index) => ({ topic: 'orders', value: value(index) }));
      failed = rejection(producer.sendBatch(records, { atomic: true }));
    });
    const tooLarge = { code: 'RECORD_TOO_LARGE', outcome: 'not-written' };
    expect(await cluster.run(failed ?? Promise.resolve())).toMatchObject(tooLarge);
    expect(topic.partitions[0]?.values()).toEqual([]);
  });

  it('counts each BulkWriter record once when a batch shared with other sends is split', async () => {
    const producer = hw.producer();
    const writer = producer.writer();
    const sends: Promise<bigint>[] = [];
    await lowerLimitAfter(() => {
      for (const index of numbers) {
        const record = { topic: 'orders', value: value(index) };
        if (index % 5 === 2) sends.push(producer.send(record).then(({ offset }) => offset));
        else void writer.write(record);
      }
    });
    expect(await cluster.run(writer.flush())).toEqual({ written: 16, fallbacks: 0 });
    expect(await cluster.run(Promise.all(sends))).toEqual([2n, 7n, 12n, 17n]);
  });

  it('fails only the records that exceed the new limit', async () => {
    const producer = hw.producer({ maxBufferBytes: 10_000 });
    const small = { key: 'k', value: 'v', headers: { h: Buffer.from('1') }, timestamp: 7 };
    let sends: Promise<unknown>[] = [];
    await lowerLimitAfter(() => {
      const large = (bytes: number) =>
        rejection(producer.send({ topic: 'orders', value: Buffer.alloc(bytes) }));
      sends = [large(10_000), large(2_000), producer.send({ topic: 'orders', ...small })];
      small.headers.h.write('2');
    });
    const tooLarge = { code: 'RECORD_TOO_LARGE', outcome: 'not-written' };
    expect(await cluster.run(Promise.all(sends))).toMatchObject([
      tooLarge,
      tooLarge,
      { offset: 0n },
    ]);
    const read = await cluster.run(nextRecord(hw.reader({ topic: 'orders' })));
    expect([read.key?.toString(), read.text(), read.timestamp]).toEqual(['k', 'v', 7]);
    expect(read.headers).toEqual([{ key: 'h', value: Buffer.from('1') }]);
  });
});

describe('a producer after max.message.bytes is raised', () => {
  it('refreshes stale metadata when it rejects a record as too large', async () => {
    const cluster = new FakeCluster();
    onTestFinished(() => cluster.close());
    const topic = cluster.createTopic('orders', 1, { 'max.message.bytes': '2000' });
    cluster.elect(topic, 0, 1);
    const producer = (await cluster.connect({ brokers: ['b2:9092'] })).producer();
    cluster.hang(2);
    topic.config.set('max.message.bytes', '100000');
    cluster.changed();
    const record = { topic: 'orders', value: 'x'.repeat(5_000) };
    expect((await cluster.run(rejection(producer.send(record)))).code).toBe('RECORD_TOO_LARGE');
    await cluster.time.advance(4_000);
    expect(await cluster.run(producer.send(record))).toMatchObject({ offset: 0n });
  });
});
