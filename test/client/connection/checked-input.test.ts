/** What a caller without types may pass: each mistake is named with its value, none is taken for something else. */
import { inspect } from 'node:util';
import { afterEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { connect } from '../../../client/connect.ts';
import type { ReadRecord } from '../../../client/reader/read-record.ts';
import type { Reader } from '../../../client/reader/reader.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster?.close());

async function firstOf(reader: Reader): Promise<ReadRecord | undefined> {
  for await (const record of reader) return record;
  return undefined;
}

/** As a program in plain JavaScript passes it. */
const untyped = (value: unknown): never => value as never;

async function connected(): Promise<Client> {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 1);
  return cluster.connect();
}

describe('a level of acknowledgement that there is not', () => {
  it('is refused wherever it is said, and never taken for a weaker one', async () => {
    const hw = await connected();
    const said = /^acks "quorum": expected one of none, leader, semi-sync, all$/;
    expect(() => hw.producer({ acks: untyped('quorum') })).toThrow(said);
    expect(() => hw.producer({ acks: untyped(1) })).toThrow(/^acks 1: /);
    const producer = hw.producer();
    const record = { topic: 'orders', value: 'x' };
    const quorum = { acks: untyped('quorum') };
    expect((await rejection(producer.send(record, quorum))).message).toMatch(said);
    expect((await rejection(producer.sendBatch([record], quorum))).message).toMatch(said);
    expect(() => producer.writer(quorum)).toThrow(said);
    expect(cluster.topics.get('orders')?.partitions[0]?.values()).toEqual([]);
  });
});

describe('an option that cannot be meant', () => {
  it('is refused by connect', async () => {
    for (const options of [undefined, {}, { brokers: 'localhost:9092' }, { brokers: [] }])
      expect((await rejection(connect(untyped(options)))).message).toMatch(/^(connect|brokers): /);
  });

  it.each([
    [{ connectTimeoutMs: '5000' }, /^connectTimeoutMs "5000": expected a number/],
    [{ tls: { ca: 'pem' } }, /^tls: there is no option "ca"; expected one of authority, /],
    [{ tls: { key: 'pem' } }, /^tls: certificate and key go together$/],
    [{ tls: { certificate: 'pem', key: 'pem' } }, /^invalid tls option: /],
    [{ tls: { authority: './ca.pem' } }, /^invalid tls option: /],
    [{ brokers: [undefined] }, /^brokers: undefined is not accepted/],
    [
      { brokers: ['http://127.0.0.1:1'] },
      /^brokers: "http:.* is not accepted; expected host:port$/,
    ],
    [{ brokers: ['127.0.0.1:99999'] }, /^brokers: "127.0.0.1:99999" is not accepted/],
    [{ token: null }, /^token: expected /],
  ])('is refused by connect with its value: %j', async (more, message) => {
    const options = { brokers: ['127.0.0.1:1'], connectTimeoutMs: 100, ...more };
    expect((await rejection(connect(untyped(options)))).message).toMatch(message);
  });

  it('is no address with a blank before it, as a list that was one text has them', async () => {
    const brokers = '127.0.0.1:1, 127.0.0.1:2'.split(',');
    const error = await rejection(connect({ brokers, connectTimeoutMs: 10 }));
    expect(error.message).toMatch(/^none of 127.0.0.1:1, 127.0.0.1:2 answered/);
  });

  it('is a token with the line break of its file, which no error repeats', async () => {
    const error = await rejection(connect({ brokers: ['127.0.0.1:1'], token: 's3cret\n' }));
    expect(error).toMatchObject({ code: 'INVALID_CONFIG' });
    expect(error.message).toMatch(/^token: expected .*line break/);
    expect(inspect(error, { depth: 9 })).not.toContain('s3cret');
  });

  it('is refused by a producer and in a record', async () => {
    const hw = await connected();
    expect(() => hw.producer({ compression: untyped('lzma') })).toThrow(/^compression "lzma": /);
    expect(() => hw.producer({ silenceMs: untyped('5') })).toThrow(/^silenceMs 5: /);
    const error = await rejection(hw.producer().send(untyped(undefined)));
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
  });

  it.each([
    [undefined, /^consumer: /],
    [{ group: 'g', topics: 'orders' }, /^topics "orders": expected a list of texts/],
    [{ group: 'g', topics: ['orders'], from: 'beginning' }, /^from "beginning": /],
    [{ group: 'g', topics: ['orders'], readFrom: 'follower' }, /^readFrom "follower": /],
    [{ group: 'g', topics: ['orders'], assignor: 'sticky' }, /^assignor "sticky": /],
  ])('is refused by a consumer: %j', async (options, message) => {
    const hw = await connected();
    expect(() => hw.consumer(untyped(options))).toThrow(message);
  });

  it.each([
    [undefined, /^reader: /],
    [{}, /names its topic/],
    [{ topic: 'orders', from: 'beginning' }, /^from "beginning": expected earliest, latest or/],
    [{ topic: 'orders', from: 0 }, /^from 0: /],
    [{ topic: 'orders', to: 'earliest' }, /^to "earliest": /],
    [{ topic: 'orders', level: 'strong' }, /^level "strong": /],
    [{ topic: 'orders', readFrom: 'follower' }, /^readFrom "follower": /],
  ])('is refused by a reader: %j', async (options, message) => {
    const hw = await connected();
    expect(() => hw.reader(untyped(options))).toThrow(message);
  });

  it('is one that there is not, which a mistyped name would leave at its default', async () => {
    const hw = await connected();
    const topics = ['orders'];
    const address = '127.0.0.1:1';
    expect((await rejection(connect(untyped({ brokers: [address], tsl: {} })))).message).toBe(
      'connect: there is no option "tsl"; expected tls',
    );
    expect(() => hw.producer(untyped({ ack: 'leader' }))).toThrow(/"ack"; expected acks$/);
    expect(() => hw.consumer(untyped({ groupId: 'g', group: 'g', topics }))).toThrow(
      /"groupId"; expected group$/,
    );
    expect(() => hw.consumer(untyped({ group: 'g', topics, fromBeginning: true }))).toThrow(
      /"fromBeginning"; expected from$/,
    );
    expect(() => hw.reader(untyped({ topic: 'orders', latency: 1 }))).toThrow(
      /"latency"; expected one of topic, partition, /,
    );
    const spec = { name: 'bills', numPartitions: 6 };
    expect((await rejection(hw.admin.createTopic(untyped(spec)))).message).toMatch(
      /"numPartitions"; expected one of name, partitions, /,
    );
    expect(() => hw.producer(untyped({ partitionr: undefined }))).not.toThrow();
  });

  it('is one that a send does not take: it would be written without the condition, or without a value', async () => {
    const hw = await connected();
    const producer = hw.producer();
    const record = { topic: 'orders', value: 'x' };
    const refused: readonly [Promise<Error>, RegExp][] = [
      [rejection(producer.send(untyped('orders'), untyped('x'))), /^a record is an object/],
      [
        rejection(producer.send(record, untyped('leader'))),
        /^send: expected an object, not "leader"/,
      ],
      [
        rejection(producer.send(record, untyped({ expectedOffset: 9n }))),
        /^send: .*"expectedOffset"; expected one of acks, signal$/,
      ],
      [
        rejection(producer.sendBatch([record], untyped({ expectOffset: 9n }))),
        /"expectOffset"; expected expectedOffset$/,
      ],
      [
        rejection(producer.sendBatch([], { expectedOffset: 9n })),
        /^expectedOffset: without a record there is no partition/,
      ],
      [
        rejection(producer.send(untyped({ topic: 'orders', messages: [{ value: 'x' }] }))),
        /^record: .*"messages"/,
      ],
    ];
    for (const [sent, message] of refused) {
      const error = await cluster.run(sent);
      expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
      expect(error.message).toMatch(message);
    }
    expect(() => producer.writer(untyped({ atomic: true }))).toThrow(/"atomic"/);
    const election = untyped({ unclean: true, dryrun: true });
    const error = await rejection(hw.admin.elect({ topic: 'orders', partition: 0 }, election));
    expect(error.message).toMatch(/"dryrun"; expected dryRun$/);
    expect(cluster.topics.get('orders')?.partitions[0]?.values()).toEqual([]);
  });

  it('is one without which a group would be moved, and a broker drained, that was only to be looked at', async () => {
    const hw = await connected();
    const reset = { topic: 'orders', to: 'earliest' };
    const refused: readonly [Promise<Error>, RegExp][] = [
      [
        rejection(hw.groups.reset('billing', untyped({ ...reset, dryrun: true }))),
        /^reset: .*"dryrun"; expected dryRun$/,
      ],
      [
        rejection(hw.groups.reset('billing', untyped(reset), untyped({ dryRun: true }))),
        /^limits: .*"dryRun"; expected one of timeoutMs, signal$/,
      ],
      [rejection(hw.admin.drain(1, untyped({ unde: true }))), /^drain: .*"unde"; expected undo$/],
    ];
    for (const [call, message] of refused)
      expect((await cluster.run(call)).message).toMatch(message);
    expect(cluster.commits).toEqual([]);
  });

  it('is the controller of a signal in place of the signal, wherever one is taken', async () => {
    const hw = await connected();
    const producer = hw.producer();
    const record = { topic: 'orders', value: 'x' };
    const limits = untyped({ signal: new AbortController() });
    const receipt = await cluster.run(producer.send(record));
    const said = /signal \[object AbortController\]: expected an AbortSignal$/;
    const refused = [
      connect(untyped({ brokers: ['127.0.0.1:1'], signal: new AbortController() })),
      producer.send(record, limits),
      producer.sendBatch([record], limits),
      producer.flush(limits),
      producer.barrier(untyped({ acks: 'all', signal: new AbortController() })),
      receipt.reached('all', limits),
      hw.admin.describeTopic('orders', limits),
      hw.groups.list(limits),
      hw.groups.describe('billing', limits),
    ];
    for (const { message } of await cluster.run(Promise.all(refused.map(rejection))))
      expect(message).toMatch(said);
    const signal = untyped(new AbortController());
    expect(() => hw.reader({ topic: 'orders', signal })).toThrow(said);
    expect(() => hw.consumer({ group: 'g', topics: ['orders'], signal })).toThrow(said);
    expect(cluster.topics.get('orders')?.partitions[0]?.values()).toEqual(['x']);
  });

  it('is the token of a session in place of the session, with which no send would end', async () => {
    const hw = await connected();
    const session = untyped(hw.session().token());
    const said = /^session: expected a session, which hw.session\(token\) makes of a token$/;
    expect(() => hw.producer({ session })).toThrow(said);
    expect(() => hw.reader({ topic: 'orders', session })).toThrow(said);
  });

  it('is an object of handlers, which would send every record to the dead letters', async () => {
    const hw = await connected();
    hw.producer()
      .send({ topic: 'orders', value: 'x' })
      .catch(() => undefined);
    const consumer = hw.consumer({ group: 'g', topics: ['orders'], from: 'earliest' });
    const handlers = untyped({ eachMessage: () => undefined });
    const running = consumer.run(handlers, { deadLetter: { topic: 'orders.failed' } });
    expect((await cluster.run(rejection(running))).message).toBe(
      'run [object Object]: expected a function that handles one record',
    );
  });

  it('is a number beyond the ids of nodes, whose last bits name one', async () => {
    const hw = await connected();
    const error = await cluster.run(rejection(hw.admin.remove(2 ** 32 + 2)));
    expect(error.code).toBe('INVALID_REQUEST');
    expect(cluster.leaving.size).toBe(0);
  });

  it('is a node that has no replica, for which a reader would wait without end', async () => {
    const hw = await connected();
    const reading = cluster.run(hw.reader({ topic: 'orders', readFrom: 9 }).batches().next());
    expect((await rejection(reading)).message).toMatch(/no replica on node 9; it has them on \d/);
  });
});

describe('what is printed', () => {
  it('of a receipt and a record shows all that they say', async () => {
    const hw = await connected();
    const receipt = await cluster.run(hw.producer().send({ topic: 'orders', value: 'x' }));
    expect(inspect(receipt)).toMatch(/offset: 0n[\s\S]*acks: 'all'/);
    expect(JSON.parse(JSON.stringify(receipt))).toMatchObject({ topic: 'orders', offset: '0' });
    const record = await cluster.run(firstOf(hw.reader({ topic: 'orders' })));
    expect(inspect(record)).toMatch(/offset: 0n/);
    expect(JSON.parse(JSON.stringify(record))).toMatchObject({ topic: 'orders', offset: '0' });
  });

  it('of other answers can be JSON as well', async () => {
    const hw = await connected();
    const producer = hw.producer();
    const answers = await cluster.run(
      Promise.all([
        producer.sendBatch([{ topic: 'orders', value: 'x' }]),
        producer.barrier({ acks: 'all' }),
        hw.groups.reset('billing', { topic: 'orders', to: 'earliest' }),
      ]),
    );
    expect(JSON.parse(JSON.stringify(answers))).toMatchObject([
      { ranges: [{ baseOffset: '0', count: 1 }] },
      [{ endOffset: '1' }],
      [{ to: '0' }],
    ]);
  });

  it('and copied of a record has its offset', async () => {
    const hw = await connected();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'x' }));
    const record = await cluster.run(firstOf(hw.reader({ topic: 'orders' })));
    expect(structuredClone(record)).toMatchObject({ topic: 'orders', offset: 0n });
  });
});
