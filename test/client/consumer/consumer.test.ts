import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, describe, expect, it, onTestFinished } from 'vitest';
import type { ConsumerOptions } from '../../../client/consumer/consumer-options.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

describe('Consumer errors', () => {
  const billing = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

  /** A consumer that has handled two records and is waiting for a third. */
  async function consumerAfterTwoRecords(options: Partial<ConsumerOptions> = {}) {
    const { cluster, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 2);
    const events: string[] = [];
    const consumer = hw.consumer({
      ...billing,
      autoCommit: true,
      onEvent: (event) =>
        events.push(
          event.kind === 'commit-failed' ? `${event.kind} ${event.error.code}` : event.kind,
        ),
      ...options,
    });
    const records = consumer[Symbol.asyncIterator]();
    for (let taken = 0; taken < 2; taken++) await cluster.run(nextRecord(records));
    const third = records.next();
    third.catch(() => undefined);
    return { cluster, consumer, events, third };
  }

  it('an abort throws CANCELLED to the loop, commits handled records and leaves the group', async () => {
    const stop = new AbortController();
    const { cluster, consumer, third } = await consumerAfterTwoRecords({ signal: stop.signal });
    stop.abort('enough');
    expect(await cluster.run(rejection(third))).toMatchObject({
      code: 'CANCELLED',
      cause: 'enough',
    });
    await cluster.time.advance(100);
    expect(cluster.commits).toEqual([2]);
    expect(consumer.assignment).toEqual([]);
  });

  it('an already aborted signal prevents joining the group', async () => {
    const { cluster, hw } = await ordersCluster();
    const consumer = hw.consumer({ ...billing, signal: AbortSignal.abort() });
    expect((await cluster.run(rejection(nextRecord(consumer)))).code).toBe('CANCELLED');
    await cluster.time.advance(100);
    expect(cluster.knownGenerations).toEqual([]);
  });

  it('a denied start offset lookup is thrown once, and the next loop retries it', async () => {
    const { cluster, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 1);
    cluster.broker(1).partitionError = 'PERMISSION_DENIED';
    const consumer = hw.consumer(billing);
    await cluster.time.advance(100);
    cluster.failMemberStream(
      new HighwaterError('UNKNOWN_MEMBER', 'it is given its partitions again'),
    );
    await cluster.time.advance(100);
    const error = await cluster.run(rejection(nextRecord(consumer)), 1_000);
    expect(error.code).toBe('PERMISSION_DENIED');
    cluster.broker(1).partitionError = undefined;
    expect((await cluster.run(nextRecord(consumer), 1_000)).text()).toBe('0');
  });

  it('a failed offset reset is thrown, and the next loop retries it', async () => {
    const { cluster, topic, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 1);
    const consumer = hw.consumer({ ...billing, onOutOfRange: 'earliest' });
    await cluster.time.advance(100);
    consumer.seek({ topic: 'orders', partition: 0, offset: 50n });
    await cluster.time.advance(100);
    cluster.elect(topic, 0, undefined);
    await cluster.time.advance(100);
    expect((await cluster.run(rejection(nextRecord(consumer)))).code).toBe('LEADER_NOT_AVAILABLE');
    cluster.elect(topic, 0, 2);
    expect((await cluster.run(nextRecord(consumer), 5_000)).text()).toBe('0');
  });

  it('UNKNOWN_MEMBER drops all partitions and rejoins', async () => {
    const { cluster, events } = await consumerAfterTwoRecords();
    cluster.failMemberStream(new HighwaterError('UNKNOWN_MEMBER', 'session expired'));
    await cluster.time.advance(100);
    expect(events).toEqual(['assigned', 'lost', 'assigned']);
  });

  it.each([
    [
      'another process takes its instance ID',
      new HighwaterError('UNKNOWN_MEMBER', 'replaced', { details: { replaced: 'true' } }),
    ],
    ['the group rejects it', new HighwaterError('PERMISSION_DENIED', 'not this group')],
  ])('the consumer fails without rejoining when %s', async (_, error) => {
    const { cluster, consumer, third } = await consumerAfterTwoRecords();
    cluster.failMemberStream(error);
    expect((await cluster.run(rejection(third), 100)).code).toBe(error.code);
    await cluster.time.advance(5_000);
    expect(consumer.assignment).toEqual([]);
    expect(cluster.knownGenerations).toEqual([0]);
  });
});

describe('Consumer.pause', () => {
  let cluster: FakeCluster;

  afterEach(() => cluster.close());

  it('prevents fetching when called from the assigned event', async () => {
    cluster = new FakeCluster();
    const [partition] = cluster.createTopic('orders').partitions;
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      onEvent: ({ kind }) => {
        if (kind === 'assigned') consumer.pause();
      },
    });
    const handled: string[] = [];
    void consumer.run((record) => {
      handled.push(record.text());
    });
    await cluster.time.advance(1_000);
    expect(partition?.watchers.size).toBe(0);
    consumer.resume();
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['v']);
  });

  it('prevents fetching when called before the first assignment', async () => {
    cluster = new FakeCluster();
    const [partition] = cluster.createTopic('orders').partitions;
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    consumer.pause();
    const first = nextRecord(consumer[Symbol.asyncIterator]());
    await cluster.time.advance(1_000);
    expect(consumer.assignment).toHaveLength(1);
    expect(partition?.watchers.size).toBe(0);
    consumer.resume();
    expect((await cluster.run(first)).text()).toBe('v');
  });

  it('holds back records already queued for the handler until resume()', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const slow: string[] = [];
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      onEvent: ({ kind }) => {
        if (kind === 'slow-handler') slow.push(kind);
      },
    });
    const producer = hw.producer();
    const handled: number[][] = [[], []];
    void consumer.run(
      async (record) => {
        handled[record.partition]?.push(Number(record.offset));
        await new Promise<void>((resolve) => cluster.clientClock.after(10, resolve));
      },
      { concurrency: { byKey: 4 } },
    );
    const write = (partition: number) =>
      cluster.run(
        producer.sendBatch(
          Array.from({ length: 100 }, () => ({ topic: 'orders', partition, key: 'k', value: 'v' })),
        ),
      );
    await write(0);
    await cluster.time.advance(200);
    const target = { topic: 'orders', partition: 0 };
    consumer.pause([target]);
    const started = handled[0]?.length ?? 0;
    expect(started).toBeGreaterThan(0);
    expect(started).toBeLessThan(100);
    await write(1);
    await cluster.time.advance(60_000);
    expect(handled.map((offsets) => offsets.length)).toEqual([started, 100]);
    consumer.resume([target]);
    await cluster.time.advance(10_000);
    expect(handled[0]).toEqual(Array.from({ length: 100 }, (_, at) => at));
    // Time spent paused does not count towards slowHandlerMs.
    expect(slow).toEqual([]);
  });

  it('preserves the async context of run() for handlers called after resume()', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const context = new AsyncLocalStorage<string>();
    // Until it is disabled, it slows down every promise of the test files that follow.
    onTestFinished(() => context.disable());
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const contexts: (string | undefined)[] = [];
    const running = context.run('run', () =>
      consumer.run(async () => {
        contexts.push(context.getStore());
        await sleep(cluster.clientClock, 100);
      }),
    );
    const values = ['0', '1', '2'].map((value) => ({ topic: 'orders', value }));
    await cluster.run(hw.producer().sendBatch(values));
    await cluster.time.advance(50);
    consumer.pause();
    await cluster.time.advance(1_000);
    expect(contexts).toEqual(['run']);
    context.run('request', () => consumer.resume());
    await cluster.time.advance(1_000);
    expect(contexts).toEqual(['run', 'run', 'run']);
    await cluster.run(Promise.all([consumer.close(), running]));
  });

  it.each([
    ['does not apply to later assignments when given specific partitions', false],
    ['applies to later assignments when global, even after one partition is resumed', true],
  ])('%s', async (_, pausesAll) => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 20, 2);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(100);
    cluster.assignPartitions(1);
    await cluster.time.advance(100);
    const first = [{ topic: 'orders', partition: 0 }];
    consumer.pause(pausesAll ? undefined : first);
    if (pausesAll) consumer.resume(first);
    cluster.assignPartitions(2);
    const read = new Set<number>();
    void consumer.run(({ partition }) => void read.add(partition));
    await cluster.time.advance(100);
    expect([...read]).toEqual([pausesAll ? 0 : 1]);
  });

  it('stays in effect across an offset reset', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 1);
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, onOutOfRange: 'earliest' });
    await cluster.time.advance(100);
    consumer.seek({ topic: 'orders', partition: 0, offset: 50n });
    cluster.acceptsCommits = false;
    const texts: string[] = [];
    void (async () => {
      for await (const record of consumer) texts.push(record.text());
    })();
    await cluster.time.advance(100);
    consumer.pause();
    cluster.acceptsCommits = true;
    await cluster.time.advance(1_000);
    expect(texts).toEqual([]);
    consumer.resume();
    await cluster.time.advance(100);
    expect(texts).toEqual(['0']);
  });

  it('lets resume ignore partitions that were revoked meanwhile', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'] });
    const handled: string[] = [];
    void consumer.run((record) => void handled.push(record.text()));
    await cluster.time.advance(1_000);
    const paused = consumer.assignment;
    consumer.pause(paused);
    cluster.assignPartitions(1);
    await cluster.run(hw.producer().send({ topic: 'orders', partition: 0, value: 'v' }));
    await cluster.time.advance(1_000);
    consumer.resume(paused);
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['v']);
  });
});
