import { afterEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { NonRetriableError } from '../../../client/errors.ts';
import { codecs, type DeadLetterTopic, defineTopic } from '../../../client/index.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

const failed = defineTopic({ name: 'failed', value: codecs.bytes() });
let cluster: FakeCluster;

describe('dead-lettering', () => {
  const maxBytes = 1_000;

  afterEach(() => cluster.close());

  async function setUp(): Promise<Client> {
    cluster = new FakeCluster();
    for (const topic of ['orders', 'failed'])
      cluster.createTopic(topic, 1, { 'max.message.bytes': String(maxBytes) });
    return cluster.connect();
  }

  /** Fails every record of `orders`, and returns the first `count` dead letters. */
  async function deadLetters(
    hw: Client,
    count: number,
    deadLetter: DeadLetterTopic = { topic: 'failed' },
  ): Promise<ReadRecord[]> {
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const failing = (): Promise<void> => Promise.reject(new Error('cannot be done'));
    const running = consumer.run(failing, { deadLetter });
    const copies: ReadRecord[] = [];
    const copying = (async () => {
      for await (const copy of hw.reader({ topic: 'failed' }))
        if (copies.push(copy) === count) return;
    })();
    await cluster.run(Promise.race([running, copying]));
    await cluster.run(consumer.close());
    return copies;
  }

  it('gives a keyless record a key if the dead-letter topic is compacted', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    cluster.createTopic('failed', 1, { 'cleanup.policy': 'compact' });
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const [letter] = await deadLetters(hw, 1);
    expect([String(letter?.key), letter?.text()]).toEqual(['orders/0@0', 'v']);
  });

  it('leaves out the due time, which a topic with shorter retention would refuse', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v', deliverAt: new Date() }));
    const [letter] = await deadLetters(hw, 1);
    expect([letter?.text(), letter?.header('highwater.deliver-at')]).toEqual(['v', undefined]);
  });

  it.each([
    ['a name', 'failed'],
    ['a definition', failed],
    ['a definition in an object', { topic: failed }],
  ])('accepts %s as the topic', async (_, deadLetter) => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    expect((await deadLetters(hw, 1, deadLetter))[0]?.text()).toBe('v');
  });

  it('rejects a missing topic before handling any record', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const running = consumer.run(() => undefined, { deadLetter: { topic: 'faild' } });
    expect(await cluster.run(rejection(running))).toMatchObject({
      code: 'UNKNOWN_TOPIC',
      message: 'dead-letter topic "faild" does not exist; create it before calling run',
    });
    expect(hw.stats().recordsHandled).toBe(0);
  });

  it('shortens or omits the error headers so that a maximum-size record still fits', {
    tags: 'slow',
  }, async () => {
    const hw = await setUp();
    const producer = hw.producer();
    const lengths: number[] = [];
    for (let length = maxBytes; lengths.length < 400; length--) {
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

  it('uses the failure time as the timestamp and keeps the original in a header', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v', timestamp: 1_000 }));
    const sinceMs = cluster.clientClock.wall();
    const [copy] = await deadLetters(hw, 1);
    expect(copy?.timestamp).toBeGreaterThanOrEqual(Math.floor(sinceMs));
    expect(String(copy?.header('highwater.dead-letter.timestamp'))).toBe('1000');
  });

  it('does not copy a record that was read from the dead-letter topic', async () => {
    const hw = await setUp();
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

  it('does not apply to a record whose handler fails because the consumer is closing', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const stop = new AbortController();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const abortable = (): Promise<void> =>
      new Promise((_, reject) => {
        stop.signal.addEventListener('abort', () => reject(new Error('aborted')));
      });
    const running = consumer.run(abortable, { deadLetter: { topic: 'failed' } });
    await cluster.time.advance(1_000);
    stop.abort();
    await cluster.run(consumer.close());
    await cluster.run(running);
    expect(cluster.topics.get('failed')?.partitions[0]?.values()).toEqual([]);
    expect(cluster.commits).toEqual([]);
  });

  it('does not apply to a record that fails after its partition was revoked', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const events: string[] = [];
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      rebalanceTimeoutMs: 1_000,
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

  it('stops retrying a record once its partition is revoked', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    let attempts = 0;
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      rebalanceTimeoutMs: 1_000,
    });
    const failing = (): Promise<void> => {
      attempts++;
      return Promise.reject(new Error('not yet'));
    };
    const running = consumer.run(failing, { retry: { initialDelayMs: 20_000 } });
    await cluster.time.advance(5_000);
    cluster.assignPartitions(0);
    await cluster.time.advance(60_000);
    expect(attempts).toBe(1);
    await cluster.run(Promise.all([consumer.close(), running]));
  });

  it('cuts a retry delay short on revocation or close', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const { clientClock: clock } = cluster;
    const released: number[] = [];
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      onEvent: ({ kind }) => {
        if (kind === 'revoked') released.push(clock.now());
      },
    });
    let attempts = 0;
    const failing = (): Promise<void> => {
      attempts++;
      return Promise.reject(new Error('not yet'));
    };
    const running = consumer.run(failing, {
      retry: { initialDelayMs: 50_000 },
      deadLetter: { topic: 'failed' },
    });
    await cluster.time.advance(1_000);
    expect(attempts).toBe(1);
    const revokedMs = clock.now();
    cluster.assignPartitions(0);
    await cluster.time.advance(1_000);
    expect(released[0]).toBeLessThan(revokedMs + 100);
    cluster.assignPartitions(1);
    await cluster.time.advance(1_000);
    expect(attempts).toBe(2);
    const closedMs = clock.now();
    await cluster.run(Promise.all([consumer.close(), running]));
    expect(clock.now()).toBeLessThan(closedMs + 100);
    expect(cluster.topics.get('failed')?.partitions[0]?.values()).toEqual([]);
    expect(cluster.commits).toEqual([]);
  });

  it('does not shorten a retry delay on pause and resume', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    let attempts = 0;
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const failing = (): Promise<void> => {
      attempts++;
      return Promise.reject(new Error('not yet'));
    };
    const running = consumer.run(failing, { retry: { initialDelayMs: 20_000 } });
    await cluster.time.advance(1_000);
    consumer.pause();
    consumer.resume();
    await cluster.time.advance(8_000);
    expect(attempts).toBe(1);
    await cluster.time.advance(12_000);
    expect(attempts).toBe(2);
    await cluster.run(Promise.all([consumer.close(), running]));
  });

  it('is not triggered by Client.close, which lets running handlers finish producing', async () => {
    const hw = await setUp();
    cluster.createTopic('bills');
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    const unblock = new AbortController();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const running = consumer.run(
      async () => {
        await new Promise((resolve) => unblock.signal.addEventListener('abort', resolve));
        await producer.send({ topic: 'bills', value: 'one' });
        await hw.producer().send({ topic: 'bills', value: 'two' });
      },
      { deadLetter: { topic: 'failed' } },
    );
    await cluster.time.advance(1_000);
    const closing = hw.close();
    await cluster.time.advance(100);
    unblock.abort();
    await cluster.run(Promise.all([closing, running]));
    expect(cluster.topics.get('bills')?.partitions[0]?.values()).toEqual(['one', 'two']);
    expect(cluster.commits).toEqual([1]);
    expect(() => hw.producer()).toThrow('the client is closed');
  });
});

describe('dead-letter error details', () => {
  afterEach(() => cluster.close());

  async function setUp(): Promise<Client> {
    cluster = new FakeCluster();
    for (const topic of ['orders', 'failed']) cluster.createTopic(topic);
    return cluster.connect();
  }

  /** Fails one record with each value, and returns the error headers of the dead letters. */
  async function deadLetterErrors(hw: Client, failures: readonly unknown[]): Promise<string[]> {
    const values = failures.map((_, at) => ({ topic: 'orders', value: String(at) }));
    await cluster.run(hw.producer().sendBatch(values));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const running = consumer.run(
      (record) => {
        throw failures[Number(record.text())];
      },
      { deadLetter: { topic: 'failed' } },
    );
    await cluster.time.advance(1_000);
    await cluster.run(Promise.all([consumer.close(), running]));
    return (await readDeadLetters(hw)).map((letter) => header(letter, 'error'));
  }

  async function readDeadLetters(hw: Client): Promise<ReadRecord[]> {
    const letters: ReadRecord[] = [];
    const reading = async (): Promise<void> => {
      for await (const letter of hw.reader({ topic: 'failed', follow: false }))
        letters.push(letter);
    };
    await cluster.run(reading());
    return letters;
  }

  function header(letter: ReadRecord | undefined, name: string): string {
    return String(letter?.header(`highwater.dead-letter.${name}`));
  }

  it('include cause chains and thrown values that are not errors', async () => {
    const refused = new Error('connect ECONNREFUSED');
    const circular = new Error('round');
    circular.cause = circular;
    const reasons = await deadLetterErrors(await setUp(), [
      new TypeError('fetch failed', { cause: refused }),
      new AggregateError([refused, new Error('another')], ''),
      { code: 23505, message: 'duplicate key' },
      'plain',
      circular,
    ]);
    expect(reasons).toEqual([
      'TypeError: fetch failed; cause: Error: connect ECONNREFUSED',
      'AggregateError: ; cause: Error: connect ECONNREFUSED',
      "{ code: 23505, message: 'duplicate key' }",
      'plain',
      Array.from({ length: 5 }, () => 'Error: round').join('; cause: '),
    ]);
  });

  it('describe only the latest failure of a replayed record', async () => {
    const hw = await setUp();
    const headers = { source: 'shop' };
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v', headers }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const running = consumer.run(
      ({ offset }) => {
        throw new Error(`failed at ${offset}`);
      },
      { deadLetter: { topic: 'failed' } },
    );
    await cluster.time.advance(1_000);
    const [first] = await readDeadLetters(hw);
    const again = { topic: 'orders', value: 'v', headers: first?.headers ?? [] };
    await cluster.run(hw.producer().send(again));
    await cluster.time.advance(1_000);
    const second = (await readDeadLetters(hw))[1];
    expect([header(second, 'error'), header(second, 'offset')]).toEqual([
      'Error: failed at 1',
      '1',
    ]);
    expect(second?.headers).toHaveLength(first?.headers.length ?? 0);
    expect(String(second?.header('source'))).toBe('shop');
    await cluster.run(Promise.all([consumer.close(), running]));
  });

  it('appear in the error from run() if the write to the dead-letter topic fails', async () => {
    const hw = await setUp();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'v' }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const failing = (): Promise<void> => Promise.reject(new Error('cannot be done'));
    const running = consumer.run(failing, { deadLetter: { topic: 'failed' } });
    cluster.topics.delete('failed');
    cluster.createTopic('other');
    const error = await cluster.run(rejection(running));
    expect(error.code).toBe('UNKNOWN_TOPIC');
    expect(error.message).toBe(
      'could not write to dead-letter topic "failed"; the record had failed with Error: cannot be done (offset 0 of orders/0)',
    );
  });
});

describe('handler retries', () => {
  const billing = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

  it('run the configured number of times before the record is dead-lettered', async () => {
    const { cluster, hw } = await ordersCluster();
    const consumer = hw.consumer(billing);
    await writeRecords({ cluster, hw }, 0, 1);
    await cluster.time.advance(100);
    // Created only now, because the fake coordinator assigns every existing topic.
    const failed = cluster.createTopic('failed');
    let attempts = 0;
    const failing = (): Promise<void> => Promise.reject(new Error(`attempt ${++attempts}`));
    void consumer.run(failing, { retry: { retries: 2 }, deadLetter: { topic: 'failed' } });
    await cluster.time.advance(2_000);
    expect(attempts).toBe(3);
    expect(failed.partitions[0]?.values()).toEqual(['0']);
    expect(cluster.commits).toEqual([1]);
    expect(hw.stats()).toMatchObject({ recordsHandled: 0, handlerRetries: 2, deadLetters: 1 });
  });

  it('back off exponentially with jitter, then end a run that has no dead-letter topic', async () => {
    const { cluster, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 1);
    const times: number[] = [];
    const failing = (): Promise<void> =>
      Promise.reject(new Error(`attempt ${times.push(cluster.clientClock.now())}`));
    const running = hw
      .consumer(billing)
      .run(failing, { retry: { initialDelayMs: 1_000, maxDelayMs: 8_000 } });
    await expect(cluster.run(running)).rejects.toThrow('attempt 6');
    const shares = [1_000, 2_000, 4_000, 8_000, 8_000].map(
      (ceiling, at) => ((times[at + 1] ?? 0) - (times[at] ?? 0)) / ceiling,
    );
    expect(shares.filter((share) => share < 0.5 || share > 1)).toEqual([]);
    expect(new Set(shares).size).toBe(5);
    expect(cluster.commits).toEqual([0]);
    expect(cluster.warnings).toEqual([
      expect.stringMatching(/HANDLER_FAILING.*offset 0 of orders\/0.*Error: attempt/),
      expect.stringMatching(/^HIGHWATER_HANDLER_FAILED: .* at offset 0 of orders\/0/),
    ]);
  });

  it.each([new NonRetriableError('no'), Object.assign(new TypeError('no'), { retriable: false })])(
    'are skipped for a non-retriable $name',
    async (error) => {
      const { cluster, hw } = await ordersCluster();
      await writeRecords({ cluster, hw }, 0, 1);
      const running = hw
        .consumer(billing)
        .run(() => Promise.reject(error), { retry: { retries: Number.POSITIVE_INFINITY } });
      await expect(cluster.run(running)).rejects.toBe(error);
      expect(hw.stats().handlerRetries).toBe(0);
    },
  );
});
