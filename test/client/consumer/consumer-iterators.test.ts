import { afterEach, describe, expect, it } from 'vitest';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { liveHeapBytes } from '../../support/live-heap.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('breaking out of a for-await loop over a consumer', () => {
  it('leaves later records to the next loop', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const exited = consumer[Symbol.asyncIterator]();
    const pending = exited.next();
    await cluster.time.advance(1_000);
    await exited.return?.();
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
    expect(await cluster.run(pending)).toEqual({ value: undefined, done: true });
  });

  it('does not leak memory when no records arrive', { tags: 'slow' }, async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const consumer = (await cluster.connect()).consumer({ group: 'billing', topics: ['orders'] });
    await cluster.time.advance(1_000);
    const heapAfter = async (loops: number): Promise<number> => {
      for (let exited = loops; exited > 0; exited--) {
        const loop = consumer[Symbol.asyncIterator]();
        const pending = loop.next();
        await cluster.time.advance(0);
        await Promise.all([pending, loop.return?.()]);
      }
      return liveHeapBytes();
    };
    const before = await heapAfter(2_000);
    const loops = 20_000;
    expect(((await heapAfter(loops)) - before) / loops).toBeLessThan(100);
  });

  it('lets close() commit the records before the one at which the loop exited', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const value of ['1', '2', '3'])
      await cluster.run(producer.send({ topic: 'orders', value }));
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, autoCommit: true });
    const exited = (async () => {
      for await (const record of consumer) if (record.text() === '3') break;
    })();
    await cluster.run(exited);
    await cluster.run(consumer.close());
    expect(cluster.commits).toEqual([2]);
  });

  it('redelivers the current record only if it is uncommitted', async () => {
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
    // Committing an earlier record again is allowed and changes nothing.
    await cluster.run(consumer.commit(committedAfter));
    expect((await cluster.run(takeOne())).text()).toBe('3');
    expect(cluster.commits).toEqual([1, 2]);
  });

  it('does not redeliver committed records after an early return or a handler error', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const records = ['1', '2', '3', '4'].map((value) => ({ topic: 'orders', value }));
    await cluster.run(hw.producer().sendBatch(records, { atomic: true }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const exited = async (): Promise<void> => {
      for await (const batch of consumer.batches()) {
        for (const record of batch) {
          if (record.text() === '3') return;
          handled.push(record.text());
          await consumer.commit(record);
        }
      }
    };
    await cluster.run(exited());
    const failing = consumer.run(async (record) => {
      handled.push(record.text());
      await consumer.commit(record);
      throw new Error('after the commit');
    });
    await expect(cluster.run(failing)).rejects.toThrow('after the commit');
    void consumer.run((record) => {
      handled.push(record.text());
    });
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['1', '2', '3', '4']);
  });

  it('leaves the rest of a batch to a following batches() loop', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const records = ['1', '2', '3'].map((value) => ({ topic: 'orders', value }));
    await cluster.run(hw.producer().sendBatch(records, { atomic: true }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const exited = async (): Promise<void> => {
      for await (const record of consumer) {
        await consumer.commit(record);
        return;
      }
    };
    await cluster.run(exited());
    const rest = async (): Promise<string[]> => {
      for await (const batch of consumer.batches())
        return Array.from(batch, (record) => record.text());
      return [];
    };
    expect(await cluster.run(rest())).toEqual(['2', '3']);
  });

  it('never loses a record that was about to be delivered', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 2);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(100);
    // Exit at every microtask of a pending `next`.
    for (let steps = 0; steps < 20; steps++) {
      const loop = consumer[Symbol.asyncIterator]();
      const pending = loop.next();
      for (let step = 0; step < steps; step++) await Promise.resolve();
      await cluster.run(Promise.all([pending, loop.return?.()]));
      await cluster.time.advance(5);
    }
    await cluster.run(consumer.commit());
    expect(cluster.commits).toEqual([]);
    expect((await cluster.run(nextRecord(consumer))).text()).toBe('0');
  });
});

describe('consumer iteration', () => {
  async function setUp(values: readonly string[]) {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const value of values) await cluster.run(producer.send({ topic: 'orders', value }));
    return hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  }

  it.each([
    [
      'throws',
      (): void => {
        throw new Error('listener failed');
      },
    ],
    ['rejects', () => Promise.reject(new Error('listener failed'))],
  ])('throws the error and keeps the membership when onEvent %s', async (_, onEvent) => {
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
    await expect(cluster.run(takeOne())).rejects.toThrow('listener failed');
    expect(await cluster.run(takeOne())).toBe('1');
  });

  it('rejects a second loop or a run() call while a loop is active', async () => {
    const consumer = await setUp(['1', '2']);
    const loop = consumer[Symbol.asyncIterator]();
    expect((await cluster.run(nextRecord(loop))).text()).toBe('1');
    const invalid = { code: 'INVALID_REQUEST' };
    const second = consumer[Symbol.asyncIterator]();
    const batches = consumer.batches()[Symbol.asyncIterator]();
    expect(await cluster.run(rejection(second.next()))).toMatchObject(invalid);
    expect(await cluster.run(rejection(batches.next()))).toMatchObject(invalid);
    expect(await cluster.run(rejection(consumer.run(() => undefined)))).toMatchObject(invalid);
    await cluster.run(consumer.commit());
    expect(cluster.commits).toEqual([]);
    await loop.return?.();
    expect((await cluster.run(nextRecord(second))).text()).toBe('1');
  });

  it('rejects a concurrent next() call', async () => {
    const consumer = await setUp(['1', '2']);
    const loop = consumer[Symbol.asyncIterator]();
    const first = nextRecord(loop);
    expect(await cluster.run(rejection(loop.next()))).toMatchObject({ code: 'INVALID_REQUEST' });
    expect((await cluster.run(first)).text()).toBe('1');
  });

  it('redelivers the record on which a run() handler failed', async () => {
    const consumer = await setUp(['1']);
    const failing = consumer.run(() => {
      throw new Error('no');
    });
    expect(await cluster.run(rejection(failing))).toMatchObject({ message: 'no' });
    const loop = consumer[Symbol.asyncIterator]();
    expect((await cluster.run(nextRecord(loop))).text()).toBe('1');
  });
});
