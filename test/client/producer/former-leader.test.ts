/** What is left over when the lead has moved or a stream has ended: records that gather, and answers that come late. */
import { expect, it } from 'vitest';
import type { ProducerRetry } from '../../../client/index.ts';
import { streamClosedError } from '../../../client/producer/broker-sender.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import { ordersCluster } from '../support/orders-cluster.ts';

it('a record that gathered for the former leader does not leave with a message to it', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  cluster.grow(topic, 3);
  cluster.elect(topic, 1, 1);
  const producer = hw.producer({ acks: 'none', closeTimeoutMs: 100 });
  const send = (partition: number, value: string) =>
    producer.send({ topic: 'orders', partition, value });
  // While an answer is owed, records gather.
  for (const partition of topic.partitions.slice(2)) partition.isAckHeld = true;
  producer.send({ topic: 'orders', partition: 2 }, { acks: 'all' }).catch(() => undefined);
  await cluster.time.advance(50);
  const sends = [send(0, 'stays'), send(1, 'moves')];
  cluster.elect(topic, 1, 2);
  await cluster.time.advance(1);
  sends.push(send(0, 'x'.repeat(limits.targetRpcMessageBytes)));
  await cluster.run(Promise.all(sends));
  await cluster.time.advance(10);
  expect(topic.partitions[1]?.values()).toEqual(['moves']);
});

it('records at none find the next leader soon, although the one that hangs was to tell of it', async () => {
  const { cluster, topic } = await ordersCluster();
  const hw = await cluster.connect({ brokers: ['b1:9092'] });
  const producer = hw.producer({ acks: 'none', closeTimeoutMs: 100 });
  await cluster.run(producer.send({ topic: 'orders' }));
  await cluster.time.advance(10);
  cluster.hang(1);
  cluster.elect(topic, 0, 2);
  for (let tenth = 0; tenth <= 30; tenth++) {
    await cluster.run(producer.send({ topic: 'orders', value: String(tenth) }));
    await cluster.time.advance(100);
  }
  expect(topic.partitions[0]?.values()).toContain('30');
});

it('one error tells of all partitions without a leader, however long they wait', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  cluster.grow(topic, 3);
  const partitions = [0, 1, 2];
  for (const partition of partitions) cluster.elect(topic, partition, undefined);
  await cluster.time.advance(10);
  const retries: ProducerRetry[] = [];
  const producer = hw.producer({ onRetry: (retry) => retries.push(retry) });
  const sent = producer.sendBatch(partitions.map((partition) => ({ topic: 'orders', partition })));
  await cluster.time.advance(2_000);
  expect(new Set(retries.map(({ partition }) => partition))).toEqual(new Set(partitions));
  expect(new Set(retries.map(({ error }) => error)).size).toBe(1);
  for (const partition of partitions) cluster.elect(topic, partition, 2);
  await cluster.run(sent);
});

it.each([
  ['an acknowledgement', []],
  ['a refusal', ['INVALID_RECORD' as const]],
])('%s of the former leader does not decide the attempt at the next one', async (_, refusals) => {
  const { cluster, topic, hw } = await ordersCluster();
  const producer = hw.producer({ acks: 'leader' });
  await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
  topic.partitions[0]?.produceErrors.push(...refusals);
  cluster.network.hold('b1', 'client');
  cluster.network.hold('client', 'b2');
  const sent = producer.send({ topic: 'orders', value: 'second' });
  await cluster.time.advance(10);
  cluster.elect(topic, 0, 2, 1 - refusals.length);
  await cluster.time.advance(2_500);
  cluster.unhang(1);
  await cluster.time.advance(10);
  cluster.unhang(2);
  expect(await cluster.run(sent)).toMatchObject({ offset: 1n, storedBy: [2] });
  expect(topic.partitions[0]?.values()).toEqual(['first', 'second']);
});

it.each([
  ['CONNECTION_LOST', 'not-written', 'CONNECTION_LOST', 'not-written'],
  ['CONNECTION_LOST', 'maybe-written', 'CONNECTION_LOST', 'maybe-written'],
  ['OVERLOADED', 'not-written', 'CONNECTION_LOST', 'maybe-written'],
  ['CLOSED', 'not-written', 'CONNECTION_LOST', 'maybe-written'],
  ['UNAUTHENTICATED', 'not-written', 'UNAUTHENTICATED', 'not-written'],
] as const)(
  'a stream that ends with %s, %s, ends its writes with %s, %s',
  (end, said, code, outcome) => {
    const reason = new HighwaterError(end, 'the end', { outcome: said });
    expect(streamClosedError(reason, 'b1:9092')).toMatchObject({ code, outcome });
  },
);

it.each(['b1:9092: another node has this address now', 'another node has this address now'])(
  'the end of a stream names its address once: %s',
  (text) => {
    const { message } = streamClosedError(new HighwaterError('CONNECTION_LOST', text), 'b1:9092');
    expect(message).toBe('b1:9092: another node has this address now');
  },
);
