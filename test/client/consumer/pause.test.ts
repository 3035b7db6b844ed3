import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, expect, it } from 'vitest';
import { sleep } from '../../../client/waiting.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a partition that is paused when it is assigned is not sent until it is resumed', async () => {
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

it('a consumer that is paused before it holds anything reads nothing until it is resumed', async () => {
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

it('a run begins nothing of a paused partition, whatever it has at hand, and goes on with it in order', async () => {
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
  const place = { topic: 'orders', partition: 0 };
  consumer.pause([place]);
  const begun = handled[0]?.length ?? 0;
  expect(begun).toBeGreaterThan(0);
  expect(begun).toBeLessThan(100);
  await write(1);
  await cluster.time.advance(60_000);
  expect(handled.map((some) => some.length)).toEqual([begun, 100]);
  consumer.resume([place]);
  await cluster.time.advance(10_000);
  expect(handled[0]).toEqual(Array.from({ length: 100 }, (_, at) => at));
  // What was held back for a minute had no handler that could be slow.
  expect(slow).toEqual([]);
});

it('handlers stay in the async context of their run, whoever resumes a partition', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const context = new AsyncLocalStorage<string>();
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
  ['one partition does not hold for those that are given later', false],
  ['everything holds for them, also when one is resumed', true],
])('a pause of %s', async (_, isOfAll) => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 20, 2);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  await cluster.time.advance(100);
  cluster.assignPartitions(1);
  await cluster.time.advance(100);
  const first = [{ topic: 'orders', partition: 0 }];
  consumer.pause(isOfAll ? undefined : first);
  if (isOfAll) consumer.resume(first);
  cluster.assignPartitions(2);
  const read = new Set<number>();
  void consumer.run(({ partition }) => void read.add(partition));
  await cluster.time.advance(100);
  expect([...read]).toEqual([isOfAll ? 0 : 1]);
});

it('a partition that is paused while a new beginning is looked for stays paused, and goes on there', async () => {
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

it('of paused partitions the others go on where one has gone to another member meanwhile', async () => {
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
