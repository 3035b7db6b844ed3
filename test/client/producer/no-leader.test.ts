import { afterEach, describe, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

describe('when no leader ever answers', () => {
  it('a record fails at its deadline and says whether it may be written', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    cluster.elect(topic, 0, undefined);
    const hw = await cluster.connect();
    const producer = hw.producer({ deliveryTimeoutMs: 3_000 });
    const never = await cluster.run(rejection(producer.send({ topic: 'orders' })), 4_000);
    expect(never).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
    cluster.elect(topic, 0, 1);
    await cluster.time.advance(10);
    cluster.hang(1);
    const unknown = await cluster.run(rejection(producer.send({ topic: 'orders' })), 4_000);
    expect(unknown).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'maybe-written' });
  });

  it('memory stays below its bound, and what does not fit is refused or waits', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const bufferBytesMax = 1024 * 1024;
    const producer = hw.producer({ bufferBytesMax, closeTimeoutMs: 100 });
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
    expect(producer.bufferedBytes).toBeLessThan(bufferBytesMax + 1024 * 1024);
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

  it('close returns in bounded time and fails what is left', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer({ closeTimeoutMs: 2_000 });
    await cluster.run(producer.send({ topic: 'orders' }));
    for (let id = 1; id <= 3; id++) cluster.hang(id);
    const left = rejection(producer.send({ topic: 'orders' }));
    await cluster.time.advance(10);
    await cluster.run(hw.close(), 3_000);
    expect(await cluster.run(left, 1)).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
    const late = await cluster.run(rejection(producer.send({ topic: 'orders' })), 1);
    expect(late).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
  });
});

describe('records without a key', () => {
  async function writing() {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 6);
    const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 3_000 });
    const leadOnly = async (...led: number[]): Promise<void> => {
      for (let at = 0; at < 6; at++) cluster.elect(topic, at, led.includes(at) ? 1 : undefined);
      await cluster.time.advance(100);
    };
    const partitionsWritten = async (): Promise<Set<number>> => {
      const met = new Set<number>();
      for (let count = 0; count < 50; count++)
        met.add((await cluster.run(producer.send({ topic: 'orders' }))).partition);
      return met;
    };
    return { producer, leadOnly, partitionsWritten };
  }

  it('go to the partitions that have a leader, as those change', async () => {
    const { leadOnly, partitionsWritten } = await writing();
    for (const led of [[5], [0, 2], [1], [0, 1, 2, 3, 4, 5]]) {
      await leadOnly(...led);
      expect(await partitionsWritten()).toEqual(new Set(led));
    }
  });

  it('wait where none has one', async () => {
    const { producer, leadOnly } = await writing();
    await leadOnly();
    const sent = producer.send({ topic: 'orders' });
    await leadOnly(0, 1, 2, 3, 4, 5);
    expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
  });
});
