import { setImmediate } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { batch } from '../../broker/storage/batches.ts';
import { collect } from '../../support/live-heap.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, numbers, readAll, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('Reader', () => {
  beforeEach(() => {
    cluster = new FakeCluster();
  });

  it('reads all partitions to the end, with keys, headers and offsets', async () => {
    const hw = await withRecords(cluster, 90, 3);
    const records = await cluster.run(readAll(hw, { topic: 'orders', follow: false }));
    expect(records).toHaveLength(90);
    const sample = records.find((record) => record.text() === '42');
    expect(sample).toMatchObject({ topic: 'orders', partition: 1, offset: 12n, timestamp: 1_042 });
    expect(sample?.key?.toString()).toBe('k42');
    expect(sample?.header('n')?.toString()).toBe('42');
  });

  it('follows new records and reports when it has caught up', async () => {
    const hw = await withRecords(cluster, 10);
    const reader = hw.reader({ topic: 'orders' });
    const texts: string[] = [];
    void (async () => {
      for await (const record of reader) texts.push(record.text());
    })();
    await cluster.run(reader.caughtUp());
    expect(texts).toEqual(numbers(0, 10));
    expect(reader.isCaughtUp).toBe(true);
    await writeRecords({ cluster, hw }, 10, 20);
    await cluster.time.advance(10);
    expect(texts).toEqual(numbers(0, 20));
  });

  it("limits each batch's records to the requested range", async () => {
    const hw = await withRecords(cluster, 30);
    const batches: string[][] = [];
    await cluster.run(
      (async () => {
        const reader = hw.reader({ topic: 'orders', from: { offset: 15n }, follow: false });
        for await (const batch of reader.batches())
          batches.push([...batch].map((record) => record.text()));
      })(),
    );
    expect(batches).toEqual([numbers(15, 20), numbers(20, 30)]);
  });
});

describe('Reader shutdown', () => {
  async function setUp(records = 0) {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (let at = 0; at < records; at++)
      await cluster.run(producer.send({ topic: 'orders', value: String(at) }));
    return { hw, partition: topic.partitions[0] };
  }

  it('ends a pending next() as soon as return() is called', async () => {
    const { hw } = await setUp();
    for (const each of ['records', 'batches'] as const) {
      const reader = hw.reader({ topic: 'orders' });
      const iterator: AsyncIterator<unknown> =
        each === 'records' ? reader[Symbol.asyncIterator]() : reader.batches();
      const pending = iterator.next();
      await cluster.time.advance(1_000);
      await cluster.run(Promise.resolve(iterator.return?.()), 100);
      expect(await cluster.run(pending, 100)).toEqual({ value: undefined, done: true });
    }
  });

  it('stops fetching when throw() is called during a pending next()', async () => {
    const { hw, partition } = await setUp();
    const batches = hw.reader({ topic: 'orders' }).batches();
    const pending = batches.next();
    await cluster.time.advance(1_000);
    const failure = rejection(batches.throw(new HighwaterError('INTERNAL', 'disk full')));
    expect((await cluster.run(failure, 100)).message).toBe('disk full');
    expect(await cluster.run(pending, 100)).toEqual({ value: undefined, done: true });
    await cluster.time.advance(1_000);
    expect(partition?.watchers.size).toBe(0);
  });

  it('closes the reader when return() is called before the first next()', async () => {
    const { hw, partition } = await setUp(1);
    const reader = hw.reader({ topic: 'orders' });
    await reader.batches().return(undefined);
    const again = reader[Symbol.asyncIterator]().next();
    expect(await cluster.run(again, 1_000)).toEqual({ value: undefined, done: true });
    await cluster.time.advance(1_000);
    expect(partition?.watchers.size).toBe(0);
  });

  it('ends the loop without fetching when closed during startup', async () => {
    const { hw, partition } = await setUp(10);
    const reader = hw.reader({ topic: 'orders', from: { offset: 0n } });
    const pending = reader[Symbol.asyncIterator]().next();
    await reader.close();
    expect(await cluster.run(pending, 1_000)).toEqual({ value: undefined, done: true });
    await cluster.time.advance(1_000);
    expect(partition?.watchers.size).toBe(0);
  });

  it('stops fetching and throws CANCELLED when the signal aborts', async () => {
    const { hw, partition } = await setUp(10);
    const stop = new AbortController();
    const reader = hw.reader({ topic: 'orders', signal: stop.signal });
    const iterator = reader[Symbol.asyncIterator]();
    await cluster.run(iterator.next());
    await cluster.time.advance(1_000);
    stop.abort();
    await cluster.time.advance(1_000);
    expect(partition?.watchers.size).toBe(0);
    expect(await cluster.run(rejection(iterator.next()))).toMatchObject({ code: 'CANCELLED' });
  });

  it('throws CANCELLED on abort even if all remaining records are already buffered', async () => {
    const { hw } = await setUp(10);
    const stop = new AbortController();
    const reader = hw.reader({ topic: 'orders', to: 'latest', signal: stop.signal });
    const iterator = reader[Symbol.asyncIterator]();
    await cluster.run(iterator.next());
    await cluster.time.advance(1_000);
    stop.abort();
    expect(await cluster.run(rejection(iterator.next()))).toMatchObject({ code: 'CANCELLED' });
  });

  it('lets an aborted reader be garbage collected even if no loop finishes', async () => {
    const { hw } = await setUp(1);
    const stop = new AbortController();
    const readerWith = (signal: AbortSignal) => new WeakRef(hw.reader({ topic: 'orders', signal }));
    const readers = [AbortSignal.abort(), stop.signal, stop.signal].map(readerWith);
    // A separate function, so that this scope does not retain the iterator.
    const readOnce = async () => void (await readers[2]?.deref()?.batches().next());
    await cluster.run(readOnce());
    stop.abort();
    await cluster.time.advance(1_000);
    // The fake broker keeps ended streams, whose error stacks reference the reader.
    for (const broker of cluster.brokers.values())
      broker.endFetches(new HighwaterError('CLOSED', 'forgotten'));
    // A dereferenced WeakRef keeps its target alive until the end of the tick.
    await setImmediate();
    const retained = (): boolean[] => {
      collect();
      return readers.map((reader) => reader.deref() !== undefined);
    };
    // V8 may hold an unreachable object briefly, for example while it optimizes a closure.
    await expect.poll(retained).toEqual([false, false, false]);
  });

  it('throws the abort reason if the signal was already aborted', async () => {
    const { hw } = await setUp(1);
    const reader = hw.reader({ topic: 'orders', signal: AbortSignal.abort('the reason') });
    const pending = rejection(reader[Symbol.asyncIterator]().next());
    expect(await cluster.run(pending)).toMatchObject({ code: 'CANCELLED', cause: 'the reason' });
  });

  it('rejects caughtUp() on abort even if no loop is running', async () => {
    const { hw } = await setUp(10);
    const stop = new AbortController();
    const waiting = rejection(hw.reader({ topic: 'orders', signal: stop.signal }).caughtUp());
    stop.abort();
    expect(await cluster.run(waiting, 1_000)).toMatchObject({ code: 'CANCELLED' });
  });

  it('discards the rest of the current batch on close or abort', async () => {
    const { hw } = await setUp();
    const records = ['0', '1', '2'].map((value) => ({ topic: 'orders', value }));
    await cluster.run(hw.producer().sendBatch(records, { atomic: true }));
    const stop = new AbortController();
    const aborted = hw.reader({ topic: 'orders', signal: stop.signal })[Symbol.asyncIterator]();
    await cluster.run(aborted.next());
    stop.abort();
    expect(await cluster.run(rejection(aborted.next()))).toMatchObject({ code: 'CANCELLED' });
    const reader = hw.reader({ topic: 'orders' });
    const closed = reader[Symbol.asyncIterator]();
    await cluster.run(closed.next());
    await reader.close();
    expect(await cluster.run(closed.next())).toEqual({ value: undefined, done: true });
  });

  it('throws the abort reason when aborted during startup', async () => {
    const { hw } = await setUp();
    cluster.hang(1);
    const stop = new AbortController();
    const reader = hw.reader({ topic: 'orders', from: 'latest', signal: stop.signal });
    const pending = rejection(reader[Symbol.asyncIterator]().next());
    await cluster.time.advance(100);
    stop.abort('the reason');
    expect(await cluster.run(pending)).toMatchObject({ code: 'CANCELLED', cause: 'the reason' });
  });

  it('stops fetching after an undecodable record', async () => {
    const { hw, partition } = await setUp();
    partition?.append(batch({ baseOffset: 0 }));
    const iterator = hw.reader({ topic: 'orders' })[Symbol.asyncIterator]();
    const error = await cluster.run(rejection(iterator.next()));
    expect(error.code).toBe('INVALID_RECORD');
    await cluster.time.advance(1_000);
    expect(partition?.watchers.size).toBe(0);
  });

  it('stops fetching after a fatal error, before the loop reaches it', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const partition of [0, 1])
      await cluster.run(producer.send({ topic: 'orders', partition, value: String(partition) }));
    const iterator = hw.reader({ topic: 'orders' })[Symbol.asyncIterator]();
    await cluster.run(iterator.next());
    await cluster.time.advance(1_000);
    cluster.elect(topic, 1, 3, 1);
    await cluster.time.advance(2_000);
    expect(topic.partitions.map(({ watchers }) => watchers.size)).toEqual([0, 0]);
    await cluster.run(iterator.next());
    const error = await cluster.run(rejection(iterator.next()));
    expect(error.code).toBe('POSITION_LOST');
  });

  it('leaves no timer that would keep the process alive', async () => {
    await setUp(1);
    const runtime = cluster.clientRuntime();
    const baseClock = runtime.clock;
    let fired = 0;
    const clock: Clock = {
      now: () => baseClock.now(),
      wall: () => baseClock.wall(),
      soon: (then) => baseClock.soon(then),
      after: (ms, then) =>
        baseClock.after(ms, () => {
          fired++;
          then();
        }),
    };
    const hw = await cluster.run(openClient({ ...runtime, clock }, { brokers: cluster.addresses }));
    const reader = hw.reader({ topic: 'orders' });
    const records = reader[Symbol.asyncIterator]();
    await cluster.run(records.next());
    await cluster.run(hw.close());
    expect(await cluster.run(records.next())).toMatchObject({ done: true });
    fired = 0;
    await cluster.time.advance(1_000);
    expect(fired).toBe(0);
  });
});

describe('Reader iteration', () => {
  /** Two batches of three records each. */
  async function setUp() {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const values of [
      ['0', '1', '2'],
      ['3', '4', '5'],
    ]) {
      const records = values.map((value) => ({ topic: 'orders', value }));
      await cluster.run(producer.sendBatch(records, { atomic: true }));
    }
    return hw;
  }

  it('resolves concurrent next() calls in order without skipping records', async () => {
    const hw = await setUp();
    const iterator = hw.reader({ topic: 'orders', follow: false })[Symbol.asyncIterator]();
    const pending = Array.from({ length: 8 }, () => iterator.next());
    const results = await cluster.run(Promise.all(pending));
    const texts = results.map(({ value, done }) => (done === true ? 'done' : value.text()));
    expect(texts).toEqual(['0', '1', '2', '3', '4', '5', 'done', 'done']);
  });

  it('rejects a second loop without disturbing the first', async () => {
    const hw = await setUp();
    const reader = hw.reader({ topic: 'orders', follow: false });
    const first = reader[Symbol.asyncIterator]();
    expect((await cluster.run(nextRecord(first))).text()).toBe('0');
    const second = reader.batches();
    expect(await cluster.run(rejection(second.next()))).toMatchObject({ code: 'INVALID_REQUEST' });
    expect((await cluster.run(nextRecord(first))).text()).toBe('1');
  });

  it('rejects caughtUp() with the error that ended the reader', async () => {
    const hw = await setUp();
    const lost = hw.reader({ topic: 'nowhere' });
    const noTopic = rejection(lost.caughtUp());
    const noRecords = rejection(lost[Symbol.asyncIterator]().next());
    expect(await cluster.run(noTopic)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
    expect(await cluster.run(noRecords)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
    const closed = hw.reader({ topic: 'orders' });
    const early = rejection(closed.caughtUp());
    await closed.close();
    expect(await cluster.run(early)).toMatchObject({ code: 'CLOSED' });
    expect(await cluster.run(rejection(closed.caughtUp()))).toMatchObject({ code: 'CLOSED' });
  });

  it('reports being caught up after reading to the end of a topic with an empty partition', async () => {
    const hw = await setUp();
    const topic = cluster.topics.get('orders');
    if (topic !== undefined) cluster.grow(topic, 2);
    await cluster.time.advance(10);
    const reader = hw.reader({ topic: 'orders', follow: false });
    const records = reader[Symbol.asyncIterator]();
    while ((await cluster.run(records.next())).done !== true);
    expect(reader.isCaughtUp).toBe(true);
    await cluster.run(reader.caughtUp());
  });

  it('applies onOutOfRange when a read with an end offset starts beyond the log end', async () => {
    const hw = await setUp();
    const read = async (onOutOfRange: 'fail' | 'earliest' | 'latest'): Promise<string[]> => {
      const texts: string[] = [];
      const from = { offset: 99n };
      for await (const record of hw.reader({ topic: 'orders', from, follow: false, onOutOfRange }))
        texts.push(record.text());
      return texts;
    };
    expect(await cluster.run(rejection(read('fail')))).toMatchObject({
      code: 'OFFSET_OUT_OF_RANGE',
    });
    expect(await cluster.run(read('earliest'))).toEqual(['0', '1', '2', '3', '4', '5']);
    expect(await cluster.run(read('latest'))).toEqual([]);
  });
});
