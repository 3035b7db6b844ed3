import { setImmediate } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { batch } from '../../broker/storage/batches.ts';
import { collect } from '../../support/live-heap.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

async function open(records = 0) {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (let at = 0; at < records; at++)
    await cluster.run(producer.send({ topic: 'orders', value: String(at) }));
  return { hw, partition: topic.partitions[0] };
}

it('a loop that is left while it waits for a record ends at once', async () => {
  const { hw } = await open();
  for (const each of ['records', 'batches'] as const) {
    const reader = hw.reader({ topic: 'orders' });
    const iterator: AsyncIterator<unknown> =
      each === 'records' ? reader[Symbol.asyncIterator]() : reader.batches();
    const asked = iterator.next();
    await cluster.time.advance(1_000);
    await cluster.run(Promise.resolve(iterator.return?.()), 100);
    expect(await cluster.run(asked, 100)).toEqual({ value: undefined, done: true });
  }
});

it('a stream that is made of batches lets go of them when it fails while it waits', async () => {
  const { hw, partition } = await open();
  const batches = hw.reader({ topic: 'orders' }).batches();
  const asked = batches.next();
  await cluster.time.advance(1_000);
  const told = rejection(batches.throw(new HighwaterError('INTERNAL', 'no room')));
  expect((await cluster.run(told, 100)).message).toBe('no room');
  expect(await cluster.run(asked, 100)).toEqual({ value: undefined, done: true });
  await cluster.time.advance(1_000);
  expect(partition?.watchers.size).toBe(0);
});

it('a loop that is left before it has begun closes its reader', async () => {
  const { hw, partition } = await open(1);
  const reader = hw.reader({ topic: 'orders' });
  await reader.batches().return(undefined);
  const again = reader[Symbol.asyncIterator]().next();
  expect(await cluster.run(again, 1_000)).toEqual({ value: undefined, done: true });
  await cluster.time.advance(1_000);
  expect(partition?.watchers.size).toBe(0);
});

it('a reader that is closed while it starts reads nothing and ends its loop', async () => {
  const { hw, partition } = await open(10);
  const reader = hw.reader({ topic: 'orders', from: { offset: 0n } });
  const asked = reader[Symbol.asyncIterator]().next();
  await reader.close();
  expect(await cluster.run(asked, 1_000)).toEqual({ value: undefined, done: true });
  await cluster.time.advance(1_000);
  expect(partition?.watchers.size).toBe(0);
});

it('a reader whose signal is aborted hands out nothing more and leaves the brokers', async () => {
  const { hw, partition } = await open(10);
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

it('a bounded read that is given up when all of it has arrived does not look complete', async () => {
  const { hw } = await open(10);
  const stop = new AbortController();
  const reader = hw.reader({ topic: 'orders', to: 'latest', signal: stop.signal });
  const iterator = reader[Symbol.asyncIterator]();
  await cluster.run(iterator.next());
  await cluster.time.advance(1_000);
  stop.abort();
  expect(await cluster.run(rejection(iterator.next()))).toMatchObject({ code: 'CANCELLED' });
});

it('a client lets go of a reader that is given up, though no loop comes to its end', async () => {
  const { hw } = await open(1);
  const stop = new AbortController();
  const readerWith = (signal: AbortSignal) => new WeakRef(hw.reader({ topic: 'orders', signal }));
  const readers = [AbortSignal.abort(), stop.signal, stop.signal].map(readerWith);
  // In a function of its own: this one would hold on to the loop.
  const readOnce = async () => void (await readers[2]?.deref()?.batches().next());
  await cluster.run(readOnce());
  stop.abort();
  await cluster.time.advance(1_000);
  // A fake broker keeps the streams that have ended, and the stack of their error leads to the reader.
  for (const broker of cluster.brokers.values())
    broker.endFetches(new HighwaterError('CLOSED', 'forgotten'));
  // What was reached through a weak reference is kept until the turn ends.
  await setImmediate();
  collect();
  expect(readers.map((reader) => reader.deref() !== undefined)).toEqual([false, false, false]);
});

it('a loop over a reader that was given up before it began says why', async () => {
  const { hw } = await open(1);
  const reader = hw.reader({ topic: 'orders', signal: AbortSignal.abort('the reason') });
  const asked = rejection(reader[Symbol.asyncIterator]().next());
  expect(await cluster.run(asked)).toMatchObject({ code: 'CANCELLED', cause: 'the reason' });
});

it('who waits until a reader has caught up is told that it was given up, also where nobody reads', async () => {
  const { hw } = await open(10);
  const stop = new AbortController();
  const waiting = rejection(hw.reader({ topic: 'orders', signal: stop.signal }).caughtUp());
  stop.abort();
  expect(await cluster.run(waiting, 1_000)).toMatchObject({ code: 'CANCELLED' });
});

it('what is left of a batch is not handed out once its reader is closed or given up', async () => {
  const { hw } = await open();
  const records = ['0', '1', '2'].map((value) => ({ topic: 'orders', value }));
  await cluster.run(hw.producer().sendBatch(records, { atomic: true }));
  const stop = new AbortController();
  const givenUp = hw.reader({ topic: 'orders', signal: stop.signal })[Symbol.asyncIterator]();
  await cluster.run(givenUp.next());
  stop.abort();
  expect(await cluster.run(rejection(givenUp.next()))).toMatchObject({ code: 'CANCELLED' });
  const reader = hw.reader({ topic: 'orders' });
  const closed = reader[Symbol.asyncIterator]();
  await cluster.run(closed.next());
  await reader.close();
  expect(await cluster.run(closed.next())).toEqual({ value: undefined, done: true });
});

it('a reader that is given up while it starts says why', async () => {
  const { hw } = await open();
  cluster.hang(1);
  const stop = new AbortController();
  const reader = hw.reader({ topic: 'orders', from: 'latest', signal: stop.signal });
  const asked = rejection(reader[Symbol.asyncIterator]().next());
  await cluster.time.advance(100);
  stop.abort('the reason');
  expect(await cluster.run(asked)).toMatchObject({ code: 'CANCELLED', cause: 'the reason' });
});

it('a reader that meets records which cannot be read leaves the brokers', async () => {
  const { hw, partition } = await open();
  partition?.append(batch({ baseOffset: 0 }));
  const iterator = hw.reader({ topic: 'orders' })[Symbol.asyncIterator]();
  const error = await cluster.run(rejection(iterator.next()));
  expect(error.code).toBe('INVALID_RECORD');
  await cluster.time.advance(1_000);
  expect(partition?.watchers.size).toBe(0);
});

it('a reader that has failed leaves the brokers, however long its loop takes', async () => {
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

it('a reader that is closed leaves no timer that would keep its process', async () => {
  await open(1);
  const machine = cluster.clientRuntime();
  const world = machine.clock;
  let fired = 0;
  const clock: Clock = {
    now: () => world.now(),
    wall: () => world.wall(),
    soon: (then) => world.soon(then),
    after: (ms, then) =>
      world.after(ms, () => {
        fired++;
        then();
      }),
  };
  const hw = await cluster.run(openClient({ ...machine, clock }, { brokers: cluster.addresses }));
  const reader = hw.reader({ topic: 'orders' });
  const records = reader[Symbol.asyncIterator]();
  await cluster.run(records.next());
  await cluster.run(hw.close());
  expect(await cluster.run(records.next())).toMatchObject({ done: true });
  fired = 0;
  await cluster.time.advance(1_000);
  expect(fired).toBe(0);
});
