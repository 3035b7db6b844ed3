import { afterEach, describe, expect, it } from 'vitest';
import type { Consumer } from '../../../client/consumer/consumer.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('Consumer.run', () => {
  it('redelivers queued records in the next run() after a failure on another partition', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (let at = 0; at < 8; at++)
      await cluster.run(producer.send({ topic: 'orders', partition: 0, value: String(at) }));
    await cluster.run(producer.send({ topic: 'orders', partition: 1, value: 'lost' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    const first = rejection(
      consumer.run(async (record) => {
        if (record.partition === 1) return;
        if (record.text() === '2') await held;
        handled.push(record.text());
      }),
    );
    await cluster.time.advance(2_000);
    expect(handled).toEqual(['0', '1']);
    cluster.elect(topic, 1, 3, 1);
    await cluster.time.advance(2_000);
    unblock();
    expect((await cluster.run(first)).code).toBe('POSITION_LOST');
    void consumer.run((record) => {
      handled.push(record.text());
    });
    await cluster.time.advance(2_000);
    expect(handled).toEqual(['0', '1', '2', '3', '4', '5', '6', '7']);
    expect(cluster.commits.at(-1)).toBe(8);
  });

  it('reports a fatal fetch error for every affected partition', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 4);
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const reported: unknown[] = [];
    void (async () => {
      for (let at = 0; at < 4; at++)
        reported.push((await rejection(consumer.run(() => undefined))).details['partition']);
    })();
    await cluster.time.advance(1_000);
    const denial = new HighwaterError('PERMISSION_DENIED', 'not any more');
    cluster.brokers.get(nodeId(1))?.endFetches(denial);
    await cluster.time.advance(1_000);
    expect(reported).toEqual(['0', '1', '2', '3']);
  });

  it('keeps failing on an out-of-range committed offset until a seek', async () => {
    cluster = new FakeCluster();
    const { topicId } = cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const partition of [0, 1])
      await cluster.run(producer.send({ topic: 'orders', partition, value: String(partition) }));
    const position = { offset: offset(5), leaderEpoch: leaderEpoch(0) };
    const commit = { topicId, topic: '', partition: partitionNumber(1) };
    cluster.committed.set(`${topicId}/1`, { ...commit, position, metadata: '' });
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const run = () =>
      consumer.run((record) => {
        handled.push(record.text());
      });
    for (let time = 0; time < 3; time++)
      expect((await cluster.run(rejection(run()))).code).toBe('OFFSET_OUT_OF_RANGE');
    consumer.seek({ topic: 'orders', partition: 1, offset: 0n });
    void run();
    await cluster.time.advance(1_000);
    expect(handled.sort()).toEqual(['0', '1']);
  });

  it('resumes at the divergence offset after reporting POSITION_LOST', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const value of ['1', '2']) await cluster.run(producer.send({ topic: 'orders', value }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const run = () =>
      consumer.run((record) => {
        handled.push(record.text());
      });
    const first = rejection(run());
    await cluster.time.advance(1_000);
    cluster.elect(topic, 0, 2, 1);
    expect((await cluster.run(first)).code).toBe('POSITION_LOST');
    void run();
    await cluster.run(producer.send({ topic: 'orders', value: '3' }));
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['1', '2', '3']);
  });

  it('resolves without committing when closed between retries', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const retry = { initialDelayMs: 10_000 };
    const running = consumer.run(() => Promise.reject(new Error('no')), { retry });
    await cluster.time.advance(2_000);
    await cluster.run(consumer.close());
    await expect(cluster.run(running)).resolves.toBeUndefined();
    expect(cluster.commits).toEqual([]);
  });

  it('resolves on close even if a handler never finishes', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const running = consumer.run(() => new Promise(() => undefined));
    await cluster.time.advance(2_000);
    await cluster.run(consumer.close(), 10_000);
    await expect(cluster.run(running, 1)).resolves.toBeUndefined();
    expect(cluster.commits).toEqual([]);
  });

  it('takes no record ahead of a sole handler, and still reports a failure while it hangs', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const values = ['a', 'b', 'hangs', 'c', 'd'];
    await cluster.run(hw.producer().sendBatch(values.map((value) => ({ topic: 'orders', value }))));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const failure = rejection(
      consumer.run((record) =>
        record.text() === 'hangs' ? new Promise(() => undefined) : handled.push(record.text()),
      ),
    );
    await cluster.time.advance(2_000);
    expect(handled).toEqual(['a', 'b']);
    expect(consumer.stats().partitions).toMatchObject([{ inFlight: 1 }]);
    cluster.failMemberStream(new HighwaterError('PERMISSION_DENIED', 'not any more'));
    expect((await cluster.run(failure, 62_000)).code).toBe('PERMISSION_DENIED');
  });

  it('rejects after rebalanceTimeoutMs if one handler fails while another hangs', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const value of ['hangs', 'fails'])
      await cluster.run(producer.send({ topic: 'orders', value }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    let fail = (): void => undefined;
    const hanging = new Promise<void>((_, reject) => {
      fail = () => reject(new Error('after all'));
    });
    const running = consumer.run(
      (record) => (record.text() === 'fails' ? Promise.reject(new Error('no')) : hanging),
      { concurrency: { byKey: 2 } },
    );
    await expect(cluster.run(running, 62_000)).rejects.toThrow('no');
    const handled: string[] = [];
    void consumer.run((record) => {
      handled.push(record.text());
    });
    await cluster.time.advance(1_000);
    fail();
    await cluster.run(producer.send({ topic: 'orders', value: 'later' }));
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['hangs', 'fails', 'later']);
  });

  it('rejects a commit from a handler that is still running after run() has failed', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const value of ['fails', 'hangs'])
      await cluster.run(producer.send({ topic: 'orders', value }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    let orphaned: ReadRecord | undefined;
    let fail = (): void => undefined;
    const failing = new Promise<void>((_, reject) => {
      fail = () => reject(new Error('no'));
    });
    const running = consumer.run(
      (record) => {
        if (record.text() === 'fails') return failing;
        orphaned = record;
        fail();
        return new Promise(() => undefined);
      },
      { concurrency: { byKey: 2 } },
    );
    await expect(cluster.run(running, 62_000)).rejects.toThrow('no');
    const late = rejection(consumer.commit(orphaned));
    expect(await cluster.run(late)).toMatchObject({ code: 'STALE_GENERATION' });
    const handled: string[] = [];
    void consumer.run((record) => {
      handled.push(record.text());
    });
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['fails', 'hangs']);
  });

  it('abandons an in-flight write to the dead-letter topic when the client closes', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(1_000);
    cluster.elect(cluster.createTopic('failed'), 0, 3);
    await cluster.time.advance(100);
    const running = consumer.run(() => Promise.reject(new Error('no')), {
      deadLetter: { topic: 'failed' },
    });
    cluster.network.crash('b3', true);
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    await cluster.time.advance(1_000);
    await cluster.run(hw.close(), 10_000);
    await expect(cluster.run(running, 1)).resolves.toBeUndefined();
    await cluster.time.advance(10_000);
    expect(cluster.commits).toEqual([]);
  });

  it.each([
    [{ concurrency: 'many' }, /concurrency: expected an object, not "many"/],
    [{ concurrency: { perKey: 16 } }, /unknown option "perKey"/],
    [{ deadletter: { topic: 'failed' } }, /unknown option "deadletter"; expected deadLetter/],
    [{ deadLetter: { topic: undefined } }, /deadLetter { topic: undefined }: expected the name/],
    [{ deadLetter: { topic: { name: 'failed' } } }, /expected the name or definition of a topic/],
    [{ retry: 3 }, /retry: expected an object, not 3/],
    [{ retry: { retries: Number.NaN } }, /retry.retries NaN/],
    [{ retry: { initialDelay: 5 } }, /expected initialDelayMs/],
    [{ retry: { initialDelayMs: 50, maxDelayMs: 5 } }, /retry.maxDelayMs 5: expected at least/],
  ])('rejects the options %j before handling any record', async (options, message) => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'] });
    const error = await cluster.run(rejection(consumer.run(() => undefined, options as never)), 1);
    expect(error).toMatchObject({ code: 'INVALID_REQUEST' });
    expect(error.message).toMatch(message);
  });

  it('does not let a concurrent handler commit past an unfinished record', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const records = ['a', 'b', 'c', 'd'].map((key) => ({ topic: 'orders', key }));
    await cluster.run(hw.producer().sendBatch(records));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const unblock = new AbortController();
    const running = consumer.run(
      async (record) => {
        if (record.offset === 0n)
          await new Promise((resolve) => unblock.signal.addEventListener('abort', resolve));
        await consumer.commit(record);
      },
      { concurrency: { byKey: 4 } },
    );
    await cluster.time.advance(5_000);
    expect(cluster.commits).toEqual([0]);
    unblock.abort();
    await cluster.time.advance(5_000);
    expect(cluster.commits.at(-1)).toBe(4);
    await cluster.run(Promise.all([consumer.close(), running]));
  });
});

describe('records finished beyond the committed offset', () => {
  const billing = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

  /** Leaves `a` and `c` unfinished, and `b` and `d` finished, after a failed run. */
  async function setUp() {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const send = (value: string) => cluster.run(hw.producer().send({ topic: 'orders', value }));
    for (const value of 'abcd') await send(value);
    const consumer = hw.consumer(billing);
    const handler = async (record: ReadRecord): Promise<void> => {
      if ('bd'.includes(record.text())) return;
      await sleep(cluster.clientClock, 100);
      throw new Error('no');
    };
    await expect(cluster.run(consumer.run(handler, { concurrency: { byKey: 4 } }))).rejects.toThrow(
      'no',
    );
    return { hw, topic, consumer, send };
  }

  async function handleRest(consumer: Consumer): Promise<string> {
    const handled: string[] = [];
    void consumer.run((record) => void handled.push(record.text()));
    await cluster.time.advance(3_000);
    return handled.join('');
  }

  it('are skipped by the next run', async () => {
    const { consumer } = await setUp();
    expect(await handleRest(consumer)).toBe('ac');
    expect(cluster.commits.at(-1)).toBe(4);
  });

  it('are passed on by an owner that commits before reaching them', async () => {
    const { hw, consumer } = await setUp();
    await cluster.run(consumer.close());
    const second = hw.consumer(billing);
    await cluster.run(second.commit(await cluster.run(nextRecord(second[Symbol.asyncIterator]()))));
    await cluster.run(second.close());
    expect(await handleRest(hw.consumer(billing))).toBe('c');
  });

  it('are delivered again after a seek', async () => {
    const { consumer } = await setUp();
    consumer.seek({ topic: 'orders', partition: 0, offset: 0n });
    expect(await handleRest(consumer)).toBe('abcd');
  });

  it('do not hide the records that replace them after an unclean election', async () => {
    const { hw, topic, consumer, send } = await setUp();
    await cluster.run(consumer.close());
    cluster.elect(topic, 0, 2, 1);
    await send('e');
    expect(await handleRest(hw.consumer(billing))).toBe('ace');
  });
});
