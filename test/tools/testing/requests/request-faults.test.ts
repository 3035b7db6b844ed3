import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { type Cluster, startCluster } from '../../../../tools/testing/index.ts';
import {
  clients,
  connected,
  highwaterClient,
  highwaterOn,
  kafkajsClient,
  kafkaOn,
  valuesOf,
} from '../clients.ts';

let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, topics: ['orders', { name: 'bills', partitions: 2 }] });
});
beforeEach(() => cluster.reset());
afterAll(() => cluster.close());

describe.each(clients)('request faults with $name', (client) => {
  it('refuses a write as often as it is told to, and applies only the retry that follows', async () => {
    const producer = await client.producer(cluster);
    const fault = cluster.faults.fail({
      request: 'Produce',
      error: 'NOT_ENOUGH_REPLICAS',
      times: 2,
    });
    expect(fault.fired).toBe(false);
    await producer.send('orders', 'book');
    const hit = {
      request: 'Produce',
      node: 1,
      clientId: 'shop',
      groups: [],
      partitions: [{ topic: 'orders', partition: 0 }],
    };
    expect(await fault.wait()).toEqual([hit, hit]);
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it.each(['TOPIC_AUTHORIZATION_FAILED', 'PERMISSION_DENIED'] as const)(
    'reports %s in the terms of the client',
    async (error) => {
      const producer = await client.producer(cluster);
      cluster.faults.fail({ request: 'Produce', error });
      await expect(producer.send('orders', 'book')).rejects.toMatchObject(
        client === kafkajsClient
          ? { type: 'TOPIC_AUTHORIZATION_FAILED' }
          : { code: 'PERMISSION_DENIED' },
      );
      expect(await valuesOf(cluster, 'orders')).toEqual([]);
    },
  );

  it('hits only the topic and the client that it selects', async () => {
    const [shop, other] = [
      await client.producer(cluster),
      await client.producer(cluster, { clientId: 'other' }),
    ];
    const fault = cluster.faults.fail({
      request: 'Produce',
      topic: 'orders',
      clientId: 'shop',
      error: 'INVALID_RECORD',
    });
    await shop.send('bills', 'bill');
    await other.send('orders', 'lamp');
    expect(fault.fired).toBe(false);
    await expect(shop.send('orders', 'book')).rejects.toThrow();
    expect(await valuesOf(cluster, 'orders')).toEqual(['lamp']);
  });

  it('stores a record once if its response is lost and the producer is idempotent', async () => {
    const producer = await client.producer(cluster, { idempotent: true });
    const fault = cluster.faults.loseResponse({ request: 'Produce' });
    await producer.send('orders', 'book');
    expect(fault.fired).toBe(true);
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it('holds a write back until it is released', async () => {
    const producer = await client.producer(cluster);
    const fault = cluster.faults.hold({ request: 'Produce' });
    const sent = producer.send('orders', 'book');
    await fault.wait();
    expect(await valuesOf(cluster, 'orders')).toEqual([]);
    fault.release();
    await sent;
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it('closes the connection of a write without applying it', async () => {
    const producer = await client.producer(cluster);
    const fault = cluster.faults.disconnect({ request: 'Produce' });
    const retry = cluster.faults.hold({ request: 'Produce' });
    const sent = producer.send('orders', 'book');
    await retry.wait();
    expect([fault.fired, await valuesOf(cluster, 'orders')]).toEqual([true, []]);
    retry.release();
    await sent;
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it('holds the records of a fetch that was already waiting', async () => {
    const [producer, consumer] = [await client.producer(cluster), await client.consumer(cluster)];
    await cluster.waitForGroup('billing');
    const fault = cluster.faults.hold({ request: 'Fetch', topic: 'orders' });
    await producer.send('orders', 'book');
    await fault.wait();
    await producer.send('orders', 'lamp');
    expect(consumer.seen).toEqual([]);
    fault.release();
    await cluster.waitForGroup('billing');
    expect(consumer.seen).toEqual(['book', 'lamp']);
  });

  describe.each(['fail', 'loseResponse', 'disconnect', 'hold'] as const)('%s', (effect) => {
    it.each([
      ['FindCoordinator', 'COORDINATOR_NOT_AVAILABLE'],
      ['JoinGroup', 'NOT_COORDINATOR'],
      ['SyncGroup', 'NOT_COORDINATOR'],
      ['Heartbeat', 'NOT_COORDINATOR'],
      ['OffsetFetch', 'COORDINATOR_LOAD_IN_PROGRESS'],
      ['ListOffsets', 'NOT_LEADER_OR_FOLLOWER'],
      ['Fetch', 'NOT_LEADER_OR_FOLLOWER'],
      ['OffsetCommit', 'COORDINATOR_LOAD_IN_PROGRESS'],
    ] as const)(
      'hits %s, and the consumer still reads every record',
      { tags: 'slow' },
      async (request, error) => {
        const producer = await client.producer(cluster);
        for (const item of ['book', 'lamp']) await producer.send('orders', item);
        const isOfGroup = request !== 'Fetch' && request !== 'ListOffsets';
        const selector = { request, ...(isOfGroup ? { group: 'billing' } : { topic: 'orders' }) };
        const fault =
          effect === 'fail'
            ? cluster.faults.fail({ ...selector, error })
            : cluster.faults[effect](selector);
        // The consumer starts at the end of the log only where that is the request under test.
        const consumer = await client.consumer(cluster, {
          from: request === 'ListOffsets' ? 'latest' : 'earliest',
        });
        await fault.wait({ timeoutMs: 30_000 });
        fault.release();
        // kafkajs repeats a commit that has failed only after its next record.
        if (request !== 'OffsetCommit')
          await cluster.waitForGroup('billing', { timeoutMs: 50_000 });
        await producer.send('orders', 'chair');
        await cluster.waitForGroup('billing', { timeoutMs: 50_000 });
        const expected = request === 'ListOffsets' ? ['chair'] : ['book', 'lamp', 'chair'];
        expect([...new Set(consumer.seen)]).toEqual(expected);
      },
    );
  });
});

describe('a lost response without idempotence', () => {
  it('makes kafkajs store the record twice', async () => {
    const producer = await kafkajsClient.producer(cluster, { idempotent: false });
    cluster.faults.loseResponse({ request: 'Produce' });
    await producer.send('orders', 'book');
    expect(await valuesOf(cluster, 'orders')).toEqual(['book', 'book']);
  });

  it("makes Highwater's client say so, and an application that sends again stores the record twice", async () => {
    const producer = await highwaterClient.producer(cluster, { idempotent: false });
    cluster.faults.loseResponse({ request: 'Produce' });
    await expect(producer.send('orders', 'book')).rejects.toMatchObject({
      code: 'CONNECTION_LOST',
      mayHaveBeenApplied: true,
    });
    await producer.send('orders', 'book');
    expect(await valuesOf(cluster, 'orders')).toEqual(['book', 'book']);
  });
});

describe('a fault for one partition of a write', () => {
  const records = [0, 1].map((partition) => ({ partition, value: `to ${partition}` }));
  const fail = () =>
    cluster.faults.fail({ request: 'Produce', partition: 1, error: 'INVALID_RECORD' });

  it('lets the other partitions of a Kafka request through', async () => {
    const producer = await connected(kafkaOn(cluster).producer());
    const fault = fail();
    await expect(producer.send({ topic: 'bills', messages: records })).rejects.toMatchObject({
      type: 'INVALID_RECORD',
    });
    expect(fault.hits[0]?.partitions).toHaveLength(2);
    expect(await valuesOf(cluster, 'bills')).toEqual(['to 0']);
  });

  it('lets the other partitions of a gRPC request through', async () => {
    const producer = (await highwaterOn(cluster)).producer();
    fail();
    const results = await Promise.allSettled(
      records.map((record) => producer.send({ topic: 'bills', ...record })),
    );
    expect(results).toMatchObject([
      { status: 'fulfilled' },
      { reason: { code: 'INVALID_RECORD' } },
    ]);
    expect(await valuesOf(cluster, 'bills')).toEqual(['to 0']);
  });
});

describe('an error that Highwater has no code for', () => {
  it('reaches a Kafka client that adds partitions to a transaction', async () => {
    const producer = await connected(kafkaOn(cluster).producer({ transactionalId: 'shop' }));
    const transaction = await producer.transaction();
    cluster.faults.fail({ request: 'AddPartitionsToTxn', error: 'OPERATION_NOT_ATTEMPTED' });
    await expect(
      transaction.send({ topic: 'orders', messages: [{ value: 'book' }] }),
    ).rejects.toMatchObject({ type: 'OPERATION_NOT_ATTEMPTED' });
  });
});

describe('a held write', () => {
  it('is not overtaken by the writes behind it on its connection', async () => {
    const producer = await connected(kafkaOn(cluster).producer());
    const send = (value: string) => producer.send({ topic: 'orders', messages: [{ value }] });
    await send('first');
    const held = cluster.faults.hold({ request: 'Produce' });
    const next = cluster.faults.hold({ request: 'Produce' });
    const sent = [send('second')];
    await held.wait();
    sent.push(send('third'));
    await next.wait();
    next.release();
    expect(await valuesOf(cluster, 'orders')).toEqual(['first']);
    held.release();
    await Promise.all(sent);
    expect(await valuesOf(cluster, 'orders')).toEqual(['first', 'second', 'third']);
  });

  it('is dropped by a reset', async () => {
    const producer = await connected(kafkaOn(cluster).producer({ retry: { retries: 0 } }));
    const fault = cluster.faults.hold({ request: 'Produce' });
    const failed = producer
      .send({ topic: 'orders', messages: [{ value: 'book' }] })
      .catch(() => 'failed');
    await fault.wait();
    await cluster.reset();
    expect([await failed, await valuesOf(cluster, 'orders')]).toEqual(['failed', []]);
  });
});

describe("the other requests of Highwater's client", () => {
  it('repeats the commit of a transaction whose response was lost', async () => {
    const producer = (await highwaterOn(cluster)).producer({ transactionalId: 'shop' });
    const fault = cluster.faults.loseResponse({ request: 'EndTxn' });
    await producer.transaction((transaction) =>
      transaction.send({ topic: 'orders', value: 'book' }),
    );
    expect([fault.fired, await valuesOf(cluster, 'orders')]).toEqual([true, ['book']]);
  });

  it.each(['ShareFetch', 'ShareAcknowledge'] as const)(
    'runs a job although %s fails',
    async (request) => {
      const hw = await highwaterOn(cluster);
      await hw.admin.createQueue({ name: 'mail', topics: ['orders'] });
      await hw.producer().send({ topic: 'orders', value: 'book' });
      const fault = cluster.faults.fail({
        request,
        group: 'mail',
        error: 'NOT_LEADER_OR_FOLLOWER',
      });
      const seen: unknown[] = [];
      void hw.queue('mail').run((job) => void seen.push(job.text()));
      await fault.wait();
      await expect
        .poll(() => hw.admin.describeQueue('mail'))
        .toMatchObject({ ready: 0, inFlight: 0 });
      expect(seen).toEqual(['book']);
    },
  );
});

describe('a fault that is described wrongly', () => {
  it('is refused with the valid choices', () => {
    const { faults } = cluster;
    expect(() => faults.hold({ request: 'produce' } as never)).toThrow(
      /request "produce": expected one of Produce, Fetch, /,
    );
    expect(() => faults.hold({ request: 'Produce', topics: ['a'] } as never)).toThrow(
      /unknown option "topics": expected one of request, topic, /,
    );
    expect(() => faults.fail({ request: 'Produce', error: 'NOT_ENOUGH_REPLICA' } as never)).toThrow(
      /did you mean NOT_ENOUGH_REPLICAS\?.*REQUEST_TIMED_OUT.*LEASE_LOST/s,
    );
    expect(() => faults.fail({ request: 'Produce' } as never)).toThrow('unknown error undefined');
  });

  it('is refused if it could never fire', () => {
    expect(() => cluster.faults.hold({ request: 'Fetch', group: 'billing' })).toThrow(
      'Fetch requests name no group; select them by topic or partition or clientId',
    );
    expect(() => cluster.faults.hold({ request: 'Fetch', times: 0 })).toThrow('times 0');
  });

  it('says which requests came instead when a wait for it times out', async () => {
    const fault = cluster.faults.disconnect({ request: 'Produce', topic: 'order' });
    await (await kafkajsClient.producer(cluster)).send('orders', 'book');
    await expect(fault.wait({ timeoutMs: 0 })).rejects.toThrow(
      'waiting for a fault to hit 1 Produce request with topic "order", but it has hit 0, and others came: Produce for orders/0 from client "shop", ',
    );
  });
});
