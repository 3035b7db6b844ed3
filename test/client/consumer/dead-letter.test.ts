import { afterEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { ReadRecord } from '../../../client/reader/read-record.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const bytesMax = 1_000;

async function open(): Promise<Client> {
  cluster = new FakeCluster();
  for (const topic of ['orders', 'failed'])
    cluster.createTopic(topic, 1, { 'max.message.bytes': String(bytesMax) });
  return cluster.connect();
}

/** What the dead-letter topic has of the records of `orders`, none of which can be handled. */
async function deadLetters(hw: Client, count: number): Promise<ReadRecord[]> {
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const failing = (): Promise<void> => Promise.reject(new Error('cannot be done'));
  const running = consumer.run(failing, { deadLetter: { topic: 'failed' } });
  const copies: ReadRecord[] = [];
  const copying = (async () => {
    for await (const copy of hw.reader({ topic: 'failed' }))
      if (copies.push(copy) === count) return;
  })();
  await cluster.run(Promise.race([running, copying]));
  await cluster.run(consumer.close());
  return copies;
}

it('a record as long as its topic takes goes to the dead-letter topic whole, with what fits of its failure', async () => {
  const hw = await open();
  const producer = hw.producer();
  const lengths: number[] = [];
  for (let length = bytesMax; lengths.length < 400; length--) {
    const sent = producer.send({ topic: 'orders', value: Buffer.alloc(length) });
    if (await cluster.run(sent.catch(() => undefined))) lengths.push(length);
  }
  const copies = await deadLetters(hw, lengths.length);
  expect(copies.map(({ value }) => value?.length)).toEqual(lengths);
  expect(copies[0]?.headers).toEqual([]);
  expect(String(copies.at(-1)?.header('highwater.dead-letter.error'))).toBe(
    'Error: cannot be done',
  );
});

it('a dead letter is as old as the failure, and names the time of its record', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'v', timestamp: 1_000 }));
  const sinceMs = cluster.clientClock.wall();
  const [copy] = await deadLetters(hw, 1);
  expect(copy?.timestamp).toBeGreaterThanOrEqual(Math.floor(sinceMs));
  expect(String(copy?.header('highwater.dead-letter.timestamp'))).toBe('1000');
});

it('what fails again when it is read from the dead-letter topic stays there, without another copy', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'poison' }));
  const letters: string[] = [];
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders', 'failed'],
    from: 'earliest',
    onEvent: (event) => {
      if (event.kind === 'dead-letter') letters.push(event.topic);
    },
  });
  const failing = (): Promise<void> => Promise.reject(new Error('cannot be done'));
  void consumer.run(failing, { deadLetter: { topic: 'failed' } });
  await cluster.time.advance(10_000);
  expect(letters).toEqual(['orders', 'failed']);
  await cluster.run(consumer.close());
  const copies = hw.reader({ topic: 'failed', follow: false });
  const found: string[] = [];
  const reading = async (): Promise<void> => {
    for await (const copy of copies) found.push(copy.text());
  };
  await cluster.run(reading());
  expect(found).toEqual(['poison']);
});

it('a record whose handler gives up because its consumer closes is left to the next member', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
  const stop = new AbortController();
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const givingUp = (): Promise<void> =>
    new Promise((_, reject) => {
      stop.signal.addEventListener('abort', () => reject(new Error('told to stop')));
    });
  const running = consumer.run(givingUp, { deadLetter: { topic: 'failed' } });
  await cluster.time.advance(1_000);
  stop.abort();
  await cluster.run(consumer.close());
  await cluster.run(running);
  expect(cluster.topics.get('failed')?.partitions[0]?.values()).toEqual([]);
  expect(cluster.commits).toEqual([]);
});

it('a record that fails when its partition has gone to another member is left to that one', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
  const events: string[] = [];
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    releaseTimeoutMs: 1_000,
    onEvent: ({ kind }) => events.push(kind),
  });
  const ends: (() => void)[] = [];
  const running = consumer.run(
    async (record) => {
      await new Promise<void>((resolve) => ends.push(resolve));
      await consumer.commit(record);
    },
    { deadLetter: { topic: 'failed' } },
  );
  await cluster.time.advance(1_000);
  cluster.assignPartitions(0);
  await cluster.time.advance(2_000);
  ends[0]?.();
  await cluster.time.advance(1_000);
  expect(events).not.toContain('dead-letter');
  cluster.assignPartitions(1);
  await cluster.time.advance(1_000);
  ends[1]?.();
  await cluster.time.advance(1_000);
  expect(cluster.commits).toEqual([1]);
  await cluster.run(Promise.all([consumer.close(), running]));
});

it('a record whose partition goes to another member between two attempts is not tried again here', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
  let attempts = 0;
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    releaseTimeoutMs: 1_000,
  });
  const failing = (): Promise<void> => {
    attempts++;
    return Promise.reject(new Error('not yet'));
  };
  const deadLetter = { topic: 'failed', retries: 3, retryPauseMs: 10_000 };
  const running = consumer.run(failing, { deadLetter });
  await cluster.time.advance(5_000);
  cluster.assignPartitions(0);
  await cluster.time.advance(60_000);
  expect(attempts).toBe(1);
  await cluster.run(Promise.all([consumer.close(), running]));
});

it('neither who closes nor the next member waits for an attempt that will not be made', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
  const { clientClock: clock } = cluster;
  const released: number[] = [];
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    onEvent: ({ kind }) => {
      if (kind === 'released') released.push(clock.now());
    },
  });
  let attempts = 0;
  const failing = (): Promise<void> => {
    attempts++;
    return Promise.reject(new Error('not yet'));
  };
  const deadLetter = { topic: 'failed', retries: 3, retryPauseMs: 50_000 };
  const running = consumer.run(failing, { deadLetter });
  await cluster.time.advance(1_000);
  expect(attempts).toBe(1);
  const leftMs = clock.now();
  cluster.assignPartitions(0);
  await cluster.time.advance(1_000);
  expect(released[0]).toBeLessThan(leftMs + 100);
  cluster.assignPartitions(1);
  await cluster.time.advance(1_000);
  expect(attempts).toBe(2);
  const closedMs = clock.now();
  await cluster.run(Promise.all([consumer.close(), running]));
  expect(clock.now()).toBeLessThan(closedMs + 100);
  expect(cluster.topics.get('failed')?.partitions[0]?.values()).toEqual([]);
  expect(cluster.commits).toEqual([]);
});

it('a pause between two attempts is as long as was said, also where partitions are paused and resumed', async () => {
  const hw = await open();
  await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
  let attempts = 0;
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const failing = (): Promise<void> => {
    attempts++;
    return Promise.reject(new Error('not yet'));
  };
  const deadLetter = { topic: 'failed', retries: 3, retryPauseMs: 10_000 };
  const running = consumer.run(failing, { deadLetter });
  await cluster.time.advance(1_000);
  consumer.pause();
  consumer.resume();
  await cluster.time.advance(8_000);
  expect(attempts).toBe(1);
  await cluster.time.advance(2_000);
  expect(attempts).toBe(2);
  await cluster.run(Promise.all([consumer.close(), running]));
});

it('a client that is closed lets the handlers of a run write what they are at, and open what they need', async () => {
  const hw = await open();
  cluster.createTopic('bills');
  const producer = hw.producer();
  await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
  const goOn = new AbortController();
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const running = consumer.run(
    async () => {
      await new Promise((resolve) => goOn.signal.addEventListener('abort', resolve));
      await producer.send({ topic: 'bills', value: 'one' });
      await hw.producer().send({ topic: 'bills', value: 'two' });
    },
    { deadLetter: { topic: 'failed' } },
  );
  await cluster.time.advance(1_000);
  const closing = hw.close();
  await cluster.time.advance(100);
  goOn.abort();
  await cluster.run(Promise.all([closing, running]));
  expect(cluster.topics.get('bills')?.partitions[0]?.values()).toEqual(['one', 'two']);
  expect(cluster.commits).toEqual([1]);
  expect(() => hw.producer()).toThrow('the client is closed');
});
