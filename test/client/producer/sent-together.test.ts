/** Where the records of one `sendBatch` go, and what its one outcome says. */
import { expect, it } from 'vitest';
import type { ProducerOptions, ProducerRecord } from '../../../client/index.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { rejection } from '../support/rejection.ts';

const numbers = Array.from({ length: 12 }, (_, n) => n);

it.each<[string, (n: number) => Partial<ProducerRecord>, ProducerOptions]>([
  ['key', (n) => ({ key: `key ${n}` }), {}],
  ['number', (n) => ({ partition: n % 3 }), {}],
  ['topic', (n) => ({ topic: n % 2 === 0 ? 'orders' : 'wide', partition: 0 }), {}],
  ['partitioner', () => ({}), { partitioner: ({ value }, count) => Number(value) % count }],
])('each goes where it would go alone, by its %s', async (_, placeOf, options) => {
  const { cluster, hw } = await ordersCluster();
  cluster.createTopic('wide', 3);
  const partitions = [...cluster.topics.values()].flatMap((topic) => topic.partitions);
  const producer = hw.producer(options);
  // One that may go anywhere comes first: the others do not just follow it.
  const free = { topic: 'wide', value: '0' };
  const records = numbers.map((n) => ({ topic: 'wide', value: String(n + 1), ...placeOf(n) }));
  const written = () => partitions.map((one) => one.values().filter((value) => value !== '0'));
  for (const record of records) await cluster.run(producer.send(record));
  const alone = written();
  await cluster.run(producer.sendBatch([free, ...records]));
  expect(written()).toEqual(alone.map((values) => [...values, ...values]));
});

it.each([
  ['INVALID_RECORD', 'INVALID_RECORD', 'not-written'],
  ['INVALID_RECORD', 'INTERNAL', 'maybe-written'],
  ['INVALID_RECORD', undefined, 'maybe-written'],
] as const)('with the refusals %s and %s the whole is %s', async (first, second, outcome) => {
  const { cluster, topic, hw } = await ordersCluster();
  cluster.grow(topic, 2);
  await cluster.time.advance(1);
  topic.partitions[0]?.produceErrors.push(first);
  if (second !== undefined) topic.partitions[1]?.produceErrors.push(second);
  const sent = hw.producer().sendBatch([0, 1].map((partition) => ({ topic: 'orders', partition })));
  expect(await cluster.run(rejection(sent))).toMatchObject({ code: first, outcome });
});

it('their offsets are their own where they share a batch with others', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  const producer = hw.producer();
  const record = { topic: 'orders' };
  void producer.send(record);
  const { ranges } = await cluster.run(producer.sendBatch([record, record]));
  expect(topic.partitions[0]?.batches).toHaveLength(1);
  expect(ranges).toMatchObject([{ baseOffset: 1n, count: 2, storedBy: [1], isDegraded: false }]);
});

it.each([
  ['is no record', { topic: 'orders', timestamp: -1 }],
  ['is for another topic', { topic: 'other' }],
])('nothing of an atomic batch is written if one %s', async (_, odd) => {
  const { cluster, topic, hw } = await ordersCluster();
  const sent = hw.producer().sendBatch([{ topic: 'orders' }, odd], { atomic: true });
  expect(await cluster.run(rejection(sent))).toMatchObject({ code: 'INVALID_REQUEST' });
  expect(topic.partitions[0]?.end).toBe(0);
});
