import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { Producer } from '../../../client/producer/producer.ts';
import type { ProducerOptions } from '../../../client/producer/producer-options.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;

const record = { topic: 'orders', value: 'v' };

describe('Producer', () => {
  afterEach(() => cluster.close());

  it('returns a receipt for a written record', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const receipt = await cluster.run(producer.send({ topic: 'orders', key: 'k', value: 'v' }));
    expect(receipt).toMatchObject({ topic: 'orders', partition: 0, offset: 0n, leaderEpoch: 1 });
    expect(topic.partitions[0]?.values()).toEqual(['v']);
  });

  it('honors a per-send acks level without reordering', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer({ acks: 'leader' });
    const [none, leader, all] = await cluster.run(
      Promise.all([
        producer.send({ topic: 'orders', value: '0' }, { acks: 'none' }),
        producer.send({ topic: 'orders', value: '1' }),
        producer.send({ topic: 'orders', value: '2' }, { acks: 'all' }),
      ]),
    );
    expect(none).toMatchObject({ acks: 'none', isAcknowledged: false, offset: -1n });
    expect(leader).toMatchObject({ acks: 'leader', offset: 1n });
    expect(all).toMatchObject({ acks: 'all', offset: 2n });
    expect(topic.partitions[0]?.values()).toEqual(['0', '1', '2']);
  });

  it('waits briefly for a topic to be created, then fails with UNKNOWN_TOPIC', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    const producer = hw.producer();
    const early = producer.send({ topic: 'later', value: 'v' });
    await cluster.time.advance(500);
    cluster.createTopic('later');
    expect((await cluster.run(early)).offset).toBe(0n);
    const error = await cluster.run(rejection(producer.send({ topic: 'never', value: 'v' })));
    expect(error).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'not-written' });
  });

  it('rejects a guard inside the record instead of writing without it', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const record = { topic: 'orders', value: 'entry', guard: { name: 'indexer', token: 1n } };
    await expect(cluster.run(hw.producer().send(record))).rejects.toThrow(
      'send(record, { guard })',
    );
  });

  it('rejects invalid and oversized records as not-written', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 2, { 'max.message.bytes': '4096' });
    const hw = await cluster.connect();
    const producer = hw.producer();
    const wrong = { topic: 'orders', value: 7 } as unknown as { topic: string };
    const codes = await cluster.run(
      Promise.all([
        rejection(producer.send(wrong)),
        rejection(producer.send({ topic: 'orders', timestamp: -1 })),
        rejection(producer.send({ topic: 'orders', partition: 2 })),
        rejection(producer.send({ topic: 'orders', value: Buffer.alloc(5000) })),
      ]),
    );
    expect(codes.map((error) => [error.code, error.outcome])).toEqual([
      ['INVALID_REQUEST', 'not-written'],
      ['INVALID_REQUEST', 'not-written'],
      ['UNKNOWN_PARTITION', 'not-written'],
      ['RECORD_TOO_LARGE', 'not-written'],
    ]);
    await cluster.run(producer.send({ topic: 'orders', partition: 0, value: 'good' }));
    expect(topic.partitions[0]?.values()).toEqual(['good']);
  });

  it('accepts larger records after max.message.bytes is raised', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 1, { 'max.message.bytes': '4096' });
    const hw = await cluster.connect();
    const producer = hw.producer();
    const large = { topic: 'orders', value: Buffer.alloc(5000) };
    expect((await cluster.run(rejection(producer.send(large)))).code).toBe('RECORD_TOO_LARGE');
    topic.config.set('max.message.bytes', '8192');
    cluster.changed();
    await cluster.time.advance(10);
    expect((await cluster.run(producer.send(large))).offset).toBe(0n);
  });

  it('includes the last broker error when a send is aborted', async () => {
    cluster = new FakeCluster();
    const partition = cluster.createTopic('orders').partitions[0];
    partition?.produceErrors.push(...Array.from({ length: 100 }, () => 'DISK_FULL' as const));
    const hw = await cluster.connect();
    const producer = hw.producer({ closeTimeoutMs: 100 });
    const stop = new AbortController();
    const { signal } = stop;
    const item = rejection(producer.send({ topic: 'orders' }, { signal }));
    const many = rejection(producer.sendBatch([{ topic: 'orders' }], { signal }));
    await cluster.time.advance(1_000);
    stop.abort();
    for (const sent of [item, many])
      expect(await cluster.run(sent, 1)).toMatchObject({
        code: 'CANCELLED',
        details: { lastCode: 'DISK_FULL' },
      });
  });

  it('rejects an in-flight send as maybe-written as soon as its signal aborts', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const partition = topic.partitions[0];
    if (partition !== undefined) partition.isAckHeld = true;
    const hw = await cluster.connect();
    const stop = new AbortController();
    const send = rejection(
      hw.producer({ closeTimeoutMs: 100 }).send({ topic: 'orders' }, { signal: stop.signal }),
    );
    await cluster.time.advance(50);
    stop.abort();
    expect(await cluster.run(send, 1)).toMatchObject({
      code: 'CANCELLED',
      outcome: 'maybe-written',
    });
  });

  it('forwards the headers of a consumed record unchanged', async () => {
    cluster = new FakeCluster();
    for (const topic of ['orders', 'bills']) cluster.createTopic(topic);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const headers: [string, string | null][] = [
      ['trace', 'one'],
      ['trace', 'two'],
      ['empty', null],
    ];
    await cluster.run(producer.send({ topic: 'orders', value: 'v', headers }));
    const read = await cluster.run(nextRecord(hw.reader({ topic: 'orders' })));
    const { key, value } = read;
    await cluster.run(producer.send({ topic: 'bills', key, value, headers: read.headers }));
    const forwarded = await cluster.run(nextRecord(hw.reader({ topic: 'bills' })));
    expect(forwarded.headers).toEqual(read.headers);
    expect(forwarded.headers.map(({ key: name, value: text }) => [name, text?.toString()])).toEqual(
      [
        ['trace', 'one'],
        ['trace', 'two'],
        ['empty', undefined],
      ],
    );
  });
});

describe('Producer.close', () => {
  beforeEach(async () => {
    ({ cluster, topic, hw } = await ordersCluster());
  });

  it('fails records still waiting for a producer ID, metadata or buffer memory as not-written', async () => {
    cluster.hasController = false;
    const producer = hw.producer({ maxBufferBytes: 10_000 });
    const writer = producer.writer();
    const sends = [
      producer.send({ topic: 'unheard' }),
      producer.send({ ...record, value: Buffer.alloc(10_000) }),
      producer.send(record),
      producer.sendBatch([record, record]),
    ].map(rejection);
    const waits = [Promise.resolve(writer.write(record)), producer.ready(), producer.flush()];
    await cluster.run(producer.close({ timeoutMs: 100 }), 200);
    sends.push(rejection(producer.sendBatch([record])), rejection(writer.flush()));
    for (const error of await cluster.run(Promise.all(sends), 1))
      expect(error).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
    await cluster.run(Promise.all(waits), 1);
    cluster.hasController = true;
    await cluster.time.advance(5_000);
    expect(cluster.nextProducer).toBe(1);
  });

  it.each([
    [['NOT_ENOUGH_REPLICAS'], 'not-written'],
    [['ACK_TIMEOUT'], 'maybe-written'],
  ] as const)(
    'reports a record whose first attempt failed with %s as %s',
    async (first, outcome) => {
      topic.partitions[0]?.produceErrors.push(
        ...first,
        ...Array<'LEASE_LOST'>(20).fill('LEASE_LOST'),
      );
      const producer = hw.producer();
      const sent = rejection(producer.send(record));
      await cluster.run(producer.close({ timeoutMs: 500 }));
      expect(await sent).toMatchObject({ code: 'CLOSED', outcome });
      // The backoff grows, and closing does not shorten it.
      const attempts = 21 - (topic.partitions[0]?.produceErrors.length ?? 0);
      expect(attempts).toBeGreaterThan(3);
      expect(attempts).toBeLessThan(15);
    },
  );

  it('rejects new records but delivers pending ones across a failover', async () => {
    const producer = hw.producer();
    await cluster.run(producer.send(record));
    cluster.hang(1);
    const sent = producer.send(record);
    const closed = producer.close();
    expect(await rejection(producer.send(record))).toMatchObject({ code: 'CLOSED' });
    await cluster.time.advance(1_000);
    cluster.elect(topic, 0, 2);
    await cluster.run(closed, 3_000);
    expect(await sent).toMatchObject({ offset: 1n });
  });

  it('leaves the shared connection open when it times out', async () => {
    for (const partition of topic.partitions) partition.isAckHeld = true;
    const others = hw.producer({ idempotent: false }).send(record);
    const producer = hw.producer();
    const abandoned = rejection(producer.send(record));
    await cluster.run(producer.close({ timeoutMs: 100 }));
    await cluster.time.advance(10);
    topic.partitions[0]?.releaseAcks();
    expect(await abandoned).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
    expect(await cluster.run(others)).toMatchObject({ isAcknowledged: true });
  });

  it('transmits acks=none records sent just before closing', async () => {
    const sent = hw.producer({ acks: 'none' }).send(record);
    await cluster.run(sent.then(() => hw.close()));
    expect(topic.partitions[0]?.values()).toEqual(['v']);
  });

  it('leaves the shared connection open after draining acks=none records', async () => {
    const [partition] = topic.partitions;
    if (partition !== undefined) partition.isAckHeld = true;
    const others = hw.producer({ idempotent: false }).send(record);
    const producer = hw.producer({ acks: 'none' });
    await cluster.run(producer.send(record).then(() => producer.close()));
    partition?.releaseAcks();
    expect(await cluster.run(others)).toMatchObject({ isAcknowledged: true });
  });

  it('waits at most closeTimeoutMs to drain acks=none records to a hung leader', async () => {
    const producer = hw.producer({ acks: 'none', closeTimeoutMs: 2_000 });
    await cluster.run(producer.send(record));
    cluster.hang(1);
    await expect(cluster.run(producer.close(), 2_500)).resolves.toBeUndefined();
  });
});

describe('Producer when a topic is recreated', () => {
  beforeEach(async () => {
    ({ cluster, topic, hw } = await ordersCluster());
  });

  const record = (value: string, partition = 0) => ({ topic: 'orders', partition, value });

  it('sends only the records that were not yet batched to the new topic', async () => {
    const producer = hw.producer({ idempotent: false, maxBufferBytes: 25_000 });
    await cluster.run(producer.send(record('first')));
    for (const partition of topic.partitions) partition.isAckHeld = true;
    const inFlight = rejection(producer.send(record('left')));
    await cluster.time.advance(10);
    const unsent = rejection(producer.send(record('x'.repeat(30_000))));
    const waited = producer.send(record('waited'));
    const { topicId, partitions } = cluster.createTopic('orders');
    await cluster.run(producer.flush(), 100);
    expect(await inFlight).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'maybe-written' });
    expect(await unsent).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'not-written' });
    expect(await waited).toMatchObject({ topicId, offset: 0n });
    expect(partitions[0]?.values()).toEqual(['waited']);
    expect(producer.bufferedBytes).toBe(0);
  });

  it.each([{ atomic: true }, { atomic: false }])(
    'keeps records in order while an earlier send waits for partition metadata: %o',
    async (options) => {
      const producer = hw.producer();
      await cluster.run(producer.send(record('first')));
      cluster.hasController = false;
      const early = producer.send(record('early', 1));
      await cluster.time.advance(10);
      const { partitions } = cluster.createTopic('orders', 2);
      await cluster.time.advance(1);
      const later = producer.sendBatch([record('later', 1)], options);
      cluster.hasController = true;
      await cluster.run(Promise.all([early, later]), 2_000);
      expect(partitions[1]?.values()).toEqual(['early', 'later']);
    },
  );
});

describe('Producer with unusual input', () => {
  const invalid = { code: 'INVALID_REQUEST', outcome: 'not-written' };

  afterEach(() => cluster.close());

  async function setUp(options: ProducerOptions = {}): Promise<Producer> {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    return (await cluster.connect()).producer(options);
  }

  async function errorFrom(
    opening: Promise<Producer>,
    call: (producer: Producer) => Promise<unknown>,
  ) {
    const producer = await opening;
    return cluster.run(rejection(call(producer)), 1_000);
  }

  const written = () => cluster.topics.get('orders')?.partitions[0]?.values();

  it('fails a send as not-written when the partitioner throws', async () => {
    const partitioner = (): number => {
      throw new TypeError('oops');
    };
    const error = await errorFrom(setUp({ partitioner }), (producer) => producer.send(record));
    expect(error).toMatchObject({ ...invalid, message: 'the partitioner threw: oops' });
  });

  it('writes a record sent from inside a custom partitioner after the records being partitioned', async () => {
    const sent: Promise<unknown>[] = [];
    const producer: Producer = await setUp({
      partitioner: ({ value }) => {
        if (value === 'a') sent.push(producer.sendBatch([{ ...record, value: 'aside' }]));
        return 0;
      },
    });
    await cluster.run(producer.send(record));
    await cluster.run(producer.sendBatch(['a', 'b'].map((value) => ({ ...record, value }))));
    await cluster.run(Promise.all(sent));
    expect(written()).toEqual(['v', 'a', 'b', 'aside']);
  });

  it('keeps records in order when a property getter of a record calls send()', async () => {
    const producer = await setUp();
    await cluster.run(producer.send(record));
    let reads = 0;
    const sending = {
      topic: 'orders',
      get value() {
        // The first read is for validation.
        if (++reads === 2) void producer.send({ ...record, value: 'aside' });
        return 'own';
      },
    };
    const { offset } = await cluster.run(producer.send(sending));
    await cluster.run(producer.flush());
    expect(written()).toEqual(['v', 'own', 'aside']);
    expect(offset).toBe(1n);
  });

  it.each([
    ['a batch that is not an array', (producer) => producer.sendBatch(new Set([record]) as never)],
    [
      'headers that are not pairs',
      (producer) => producer.send({ ...record, headers: [1] as never }),
    ],
    [
      'a header without a value',
      (producer) => producer.send({ ...record, headers: [{ key: 'source' }] as never }),
    ],
    ['headers that are null', (producer) => producer.send({ ...record, headers: null as never })],
    ['headers in a map', (producer) => producer.send({ ...record, headers: new Map() as never })],
    ['a barrier without a level', (producer) => producer.barrier({} as never)],
    ['a barrier for zero replicas', (producer) => producer.barrier({ replicas: 0 })],
    [
      'a barrier with a NaN timeout',
      (producer) => producer.barrier({ replicas: 1, timeoutMs: Number.NaN }),
    ],
    [
      'an unknown acks level',
      async (producer) => (await producer.send(record)).reached('al' as never),
    ],
  ] satisfies [string, (producer: Producer) => Promise<unknown>][])(
    'rejects %s',
    async (_, call) => {
      expect(await errorFrom(setUp(), call)).toMatchObject(invalid);
    },
  );

  it('rejects a far-future timestamp without failing neighboring records', async () => {
    const producer = await setUp();
    const future = { ...record, timestamp: 4e15 };
    const failures = [rejection(producer.send(future))];
    const sent = producer.send(record);
    const records = [record, future, record];
    failures.push(rejection(producer.sendBatch(records)));
    for (const error of await cluster.run(Promise.all(failures)))
      expect(error).toMatchObject({ code: 'INVALID_TIMESTAMP' });
    await cluster.run(sent);
    expect(cluster.topics.get('orders')?.partitions[0]?.values()).toEqual(['v', 'v', 'v']);
  });

  it.each([
    { deliveryTimeoutMs: Infinity },
    { deliveryTimeoutMs: Infinity, requestTimeoutMs: Infinity },
    { targetBatchBytes: Infinity },
  ])('still batches and writes with infinite limits: %o', async (options) => {
    const producer = await setUp(options);
    await cluster.run(Promise.all([producer.send(record), producer.send(record)]));
    expect(written()).toEqual(['v', 'v']);
    expect(cluster.topics.get('orders')?.partitions[0]?.batches).toHaveLength(1);
  });
});
