import { afterEach, expect, it } from 'vitest';
import type { ReadRecord } from '../../../client/reader/read-record.ts';
import { liveHeapBytes } from '../../support/live-heap.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a record that comes for a loop that was left goes to the next loop', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const left = consumer[Symbol.asyncIterator]();
  const asked = left.next();
  await cluster.time.advance(1_000);
  await left.return?.();
  const texts: string[] = [];
  void (async () => {
    for await (const record of consumer) texts.push(record.text());
  })();
  const producer = hw.producer();
  for (const value of ['1', '2']) {
    await cluster.run(producer.send({ topic: 'orders', value }));
    await cluster.time.advance(1_000);
  }
  expect(texts).toEqual(['1', '2']);
  expect(await cluster.run(asked)).toEqual({ value: undefined, done: true });
});

it('loops that are left while nothing comes leave nothing behind', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const consumer = (await cluster.connect()).consumer({ group: 'billing', topics: ['orders'] });
  await cluster.time.advance(1_000);
  const heapAfter = async (loops: number): Promise<number> => {
    for (let left = loops; left > 0; left--) {
      const loop = consumer[Symbol.asyncIterator]();
      const asked = loop.next();
      await cluster.time.advance(0);
      await Promise.all([asked, loop.return?.()]);
    }
    return liveHeapBytes();
  };
  const before = await heapAfter(2_000);
  const loops = 20_000;
  expect(((await heapAfter(loops)) - before) / loops).toBeLessThan(100);
});

it('what a loop has finished when it is left is committed by close', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (const value of ['1', '2', '3']) await cluster.run(producer.send({ topic: 'orders', value }));
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, autoCommit: true });
  const left = (async () => {
    for await (const record of consumer) if (record.text() === '3') break;
  })();
  await cluster.run(left);
  await cluster.run(consumer.close());
  expect(cluster.commits).toEqual([2]);
});

it('a record that was committed is not handed out again, wherever its loop was left', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (const value of ['1', '2', '3', '4'])
    await cluster.run(producer.send({ topic: 'orders', value }));
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const takeOne = async (): Promise<ReadRecord> => {
    for await (const record of consumer) return record;
    throw new Error('the loop ended');
  };
  const committedAfter = await cluster.run(takeOne());
  await cluster.run(consumer.commit(committedAfter));
  const committedWithin = cluster.run(
    (async () => {
      for await (const record of consumer) {
        await consumer.commit(record);
        return record;
      }
      throw new Error('the loop ended');
    })(),
  );
  expect((await committedWithin).text()).toBe('2');
  const neverCommitted = await cluster.run(takeOne());
  expect(neverCommitted.text()).toBe('3');
  // Of this course, if handled before: it was handed out, and says nothing new.
  await cluster.run(consumer.commit(committedAfter));
  expect((await cluster.run(takeOne())).text()).toBe('3');
  expect(cluster.commits).toEqual([1, 2]);
});

it('records of a batch that were committed are not handed out again, and neither is one whose handler failed behind its commit', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const records = ['1', '2', '3', '4'].map((value) => ({ topic: 'orders', value }));
  await cluster.run(hw.producer().sendBatch(records, { atomic: true }));
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const handled: string[] = [];
  const left = async (): Promise<void> => {
    for await (const batch of consumer.batches()) {
      for (const record of batch) {
        if (record.text() === '3') return;
        handled.push(record.text());
        await consumer.commit(record);
      }
    }
  };
  await cluster.run(left());
  const failing = consumer.run(async (record) => {
    handled.push(record.text());
    await consumer.commit(record);
    throw new Error('behind the commit');
  });
  await expect(cluster.run(failing)).rejects.toThrow('behind the commit');
  void consumer.run((record) => {
    handled.push(record.text());
  });
  await cluster.time.advance(1_000);
  expect(handled).toEqual(['1', '2', '3', '4']);
});

it('what a loop over records leaves of a batch goes to a loop over batches', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const records = ['1', '2', '3'].map((value) => ({ topic: 'orders', value }));
  await cluster.run(hw.producer().sendBatch(records, { atomic: true }));
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const left = async (): Promise<void> => {
    for await (const record of consumer) {
      await consumer.commit(record);
      return;
    }
  };
  await cluster.run(left());
  const rest = async (): Promise<string[]> => {
    for await (const batch of consumer.batches()) return Array.from(batch, (one) => one.text());
    return [];
  };
  expect(await cluster.run(rest())).toEqual(['2', '3']);
});

it.each([
  [
    'throws',
    (): void => {
      throw new Error('of the listener');
    },
  ],
  ['rejects with', () => Promise.reject(new Error('of the listener'))],
])('what a listener %s is thrown to the loop, and the member stays', async (_, onEvent) => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  await cluster.run(producer.send({ topic: 'orders', value: '1' }));
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    onEvent,
  });
  const takeOne = async (): Promise<string> => {
    for await (const record of consumer) return record.text();
    return 'the loop ended';
  };
  await expect(cluster.run(takeOne())).rejects.toThrow('of the listener');
  expect(await cluster.run(takeOne())).toBe('1');
});

it('a record that is on its way to a loop when that is left goes to the next loop', async () => {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 2);
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  await cluster.time.advance(100);
  // However far the question has come by then.
  for (let steps = 0; steps < 20; steps++) {
    const loop = consumer[Symbol.asyncIterator]();
    const asked = loop.next();
    for (let step = 0; step < steps; step++) await Promise.resolve();
    await cluster.run(Promise.all([asked, loop.return?.()]));
    await cluster.time.advance(5);
  }
  await cluster.run(consumer.commit());
  expect(cluster.commits).toEqual([]);
  expect((await cluster.run(nextRecord(consumer))).text()).toBe('0');
});
