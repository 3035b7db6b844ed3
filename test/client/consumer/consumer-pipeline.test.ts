import { afterEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { Consumer } from '../../../client/consumer/consumer.ts';
import type { Producer } from '../../../client/producer/producer.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, numbers, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('a consumer after log truncation', () => {
  it('throws POSITION_LOST in the next for-await loop if the previous loop exited early', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 30);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const firstLoop = consumer[Symbol.asyncIterator]();
    for (let taken = 0; taken <= 25; taken++) await cluster.run(nextRecord(firstLoop));
    const topic = cluster.topics.get('orders');
    if (topic !== undefined) cluster.elect(topic, 0, 2, 1);
    await writeRecords({ cluster, hw }, 100, 120);
    await firstLoop.return?.();
    const error = await cluster.run(rejection(consumer[Symbol.asyncIterator]().next()));
    expect(error).toMatchObject({ code: 'POSITION_LOST', details: { divergedAt: '20' } });
    expect((await cluster.run(nextRecord(consumer[Symbol.asyncIterator]()))).text()).toBe('100');
  });

  it.each([
    ['', { count: 40, truncated: 3, isPaused: false }],
    [', after a pause', { count: 40, truncated: 3, isPaused: true }],
    [', at the same log length', { count: 20, truncated: 1, isPaused: false }],
  ])(
    'detects that a whole leader epoch it had read was replaced by older records%s',
    async (_, { count, truncated, isPaused }) => {
      cluster = new FakeCluster();
      const hw = await withRecords(cluster, count);
      const topic = cluster.topics.get('orders');
      const [partition] = topic?.partitions ?? [];
      if (topic === undefined || partition === undefined) throw new Error('the topic is missing');
      const older = [...partition.batches];
      cluster.elect(topic, 0, 2, truncated);
      await writeRecords({ cluster, hw }, 100, 110);
      const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
      const records = consumer[Symbol.asyncIterator]();
      for (let taken = 0; taken < 20; taken++) await cluster.run(nextRecord(records));
      if (isPaused) consumer.pause();
      // The first leader returns with its old log, and never saw the second epoch.
      partition.batches = older;
      partition.epochStarts.pop();
      cluster.elect(topic, 0, 1);
      if (isPaused) consumer.resume();
      const error = await cluster.run(rejection(records.next()), 10_000);
      expect(error).toMatchObject({ code: 'POSITION_LOST', details: { divergedAt: '10' } });
      expect(error.message).toContain('diverged at offset 10');
      expect((await cluster.run(nextRecord(consumer[Symbol.asyncIterator]()))).text()).toBe('10');
    },
  );

  it('detects a second truncation while waiting at the first divergence offset', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    if (topic === undefined) throw new Error('the topic is missing');
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, onOutOfRange: 'latest' });
    const records = consumer[Symbol.asyncIterator]();
    for (let taken = 0; taken < 30; taken++) await cluster.run(nextRecord(records));
    cluster.elect(topic, 0, 2, 1);
    expect((await cluster.run(rejection(records.next()))).details).toMatchObject({
      divergedAt: '20',
    });
    const second = rejection(consumer[Symbol.asyncIterator]().next());
    await cluster.time.advance(50);
    cluster.elect(topic, 0, 3, 1);
    expect((await cluster.run(second, 10_000)).details).toMatchObject({ divergedAt: '10' });
  });

  it('rewinds to the start of a lost leader epoch that a previous group member began reading', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 40);
    const topic = cluster.topics.get('orders');
    const [partition] = topic?.partitions ?? [];
    if (topic === undefined || partition === undefined) throw new Error('the topic is missing');
    const longer = [...partition.batches];
    cluster.elect(topic, 0, 2, 3);
    await writeRecords({ cluster, hw }, 100, 110);
    const join = () => hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    // The second begins in the middle of that epoch.
    for (const count of [15, 5]) {
      const member = join();
      const records = member[Symbol.asyncIterator]();
      for (let taken = 0; taken < count; taken++)
        await cluster.run(member.commit(await cluster.run(nextRecord(records))));
      await cluster.run(member.close());
    }
    partition.batches = longer;
    partition.epochStarts.pop();
    cluster.elect(topic, 0, 1);
    const last = join();
    const error = await cluster.run(rejection(last[Symbol.asyncIterator]().next()));
    expect(error).toMatchObject({ code: 'POSITION_LOST', details: { divergedAt: '10' } });
    expect((await cluster.run(nextRecord(last[Symbol.asyncIterator]()))).text()).toBe('10');
  });

  it('resumes at the divergence offset even after an earlier offset reset', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 10);
    const topic = cluster.topics.get('orders');
    const [partition] = topic?.partitions ?? [];
    if (topic === undefined || partition === undefined) throw new Error('the topic is missing');
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, onOutOfRange: 'latest' });
    const texts: string[] = [];
    const run = () => consumer.run((record) => void texts.push(record.text()));
    const first = rejection(run());
    await cluster.time.advance(100);
    consumer.pause();
    await writeRecords({ cluster, hw }, 10, 40);
    partition.start = offset(20);
    consumer.resume();
    await cluster.time.advance(100);
    cluster.elect(topic, 0, 2, 1);
    expect((await cluster.run(first)).details).toMatchObject({ divergedAt: '30' });
    const second = run();
    await writeRecords({ cluster, hw }, 100, 110);
    await cluster.time.advance(100);
    await cluster.run(Promise.all([second, consumer.close()]));
    expect(texts).toEqual([...numbers(0, 10), ...numbers(100, 110)]);
  });
});

describe('a consumer whose position was deleted by retention', () => {
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

  /** Lets a consumer prefetch some of 30 records, then deletes the first 25. */
  async function deleteUnderConsumer(
    startConsumer: (hw: Client, maxPrefetchBytes: number) => void,
  ): Promise<void> {
    cluster = new FakeCluster(1);
    const [partition] = cluster.createTopic('orders').partitions;
    if (partition === undefined) throw new Error('no partition');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (let at = 0; at < 30; at++)
      await cluster.run(producer.send({ topic: 'orders', value: String(at) }));
    startConsumer(hw, 10 * (partition.batches[0]?.bytes.length ?? 0));
    await cluster.time.advance(1_000);
    partition.start = offset(25);
    partition.batches.splice(0, 25);
    cluster.brokers.get(nodeId(1))?.endFetches(new HighwaterError('CONNECTION_LOST', 'gone'));
    await cluster.time.advance(1_000);
  }

  it('handles its buffered records before resetting the offset', async () => {
    const handled: number[] = [];
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    await deleteUnderConsumer((hw, maxPrefetchBytes) => {
      const consumer = hw.consumer({ ...options, maxPrefetchBytes, onOutOfRange: 'earliest' });
      void consumer.run(async (record) => {
        await held;
        handled.push(Number(record.offset));
      });
    });
    unblock();
    await cluster.time.advance(5_000);
    expect(handled.slice(0, 10)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect(handled.slice(-5)).toEqual([25, 26, 27, 28, 29]);
    expect(cluster.commits.at(-1)).toBe(30);
  });

  it('delivers its buffered records before throwing OFFSET_OUT_OF_RANGE', async () => {
    const handled: number[] = [];
    let failure: unknown;
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    const handle = async (records: AsyncIterable<ReadRecord>): Promise<void> => {
      for await (const record of records) {
        await held;
        handled.push(Number(record.offset));
      }
    };
    await deleteUnderConsumer((hw, maxPrefetchBytes) => {
      handle(hw.consumer({ ...options, maxPrefetchBytes })).catch((error: unknown) => {
        failure = error;
      });
    });
    unblock();
    await cluster.time.advance(5_000);
    expect(handled.slice(0, 10)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect(failure).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  });

  it('does not reset the offset again when a handler fails after the reset', async () => {
    const handled: number[] = [];
    let isBroken = true;
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    const handle = async (record: ReadRecord): Promise<void> => {
      await held;
      if (isBroken && record.offset >= 30n) throw new Error('no');
      handled.push(Number(record.offset));
    };
    let consumer: Consumer | undefined;
    let failed: Promise<unknown> | undefined;
    let producer: Producer | undefined;
    await deleteUnderConsumer((hw, maxPrefetchBytes) => {
      producer = hw.producer();
      consumer = hw.consumer({ ...options, maxPrefetchBytes, onOutOfRange: 'latest' });
      failed = rejection(consumer.run(handle));
    });
    unblock();
    await cluster.time.advance(2_000);
    const send = (value: string) =>
      cluster.run(producer?.send({ topic: 'orders', value }) ?? Promise.reject(new Error('none')));
    await send('30');
    await cluster.run(failed ?? Promise.reject(new Error('no run')), 5_000);
    await send('31');
    isBroken = false;
    void consumer?.run(handle);
    await cluster.time.advance(2_000);
    expect(handled.slice(-2)).toEqual([30, 31]);
  });

  it('commits the reset position so that the next member skips nothing', async () => {
    const handled: number[] = [];
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    const clients: Client[] = [];
    const latest = { ...options, onOutOfRange: 'latest' } as const;
    let first: Consumer | undefined;
    await deleteUnderConsumer((hw, maxPrefetchBytes) => {
      clients.push(hw);
      first = hw.consumer({ ...latest, maxPrefetchBytes });
      void first.run(() => held);
    });
    unblock();
    await cluster.time.advance(5_000);
    await cluster.run(first?.close() ?? Promise.reject(new Error('no consumer')));
    expect(cluster.commits.at(-1)).toBe(30);
    for (const hw of clients) {
      await cluster.run(hw.producer().send({ topic: 'orders', value: '30' }));
      void hw.consumer(latest).run((record) => void handled.push(Number(record.offset)));
    }
    await cluster.time.advance(2_000);
    expect(handled).toEqual([30]);
  });
});
