import { afterEach, expect, it } from 'vitest';
import type { Producer } from '../../../client/producer/producer.ts';
import type { ProducerOptions } from '../../../client/producer/producer-options.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

async function open(options: ProducerOptions = {}): Promise<Producer> {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  return (await cluster.connect()).producer(options);
}

const record = { topic: 'orders', value: 'v' };
const written = () => cluster.topics.get('orders')?.partitions[0]?.values();
const refusal = { code: 'INVALID_REQUEST', outcome: 'not-written' };

it('what a partitioner throws is told to the sender, and nothing is written', async () => {
  const partitioner = (): number => {
    throw new TypeError('oops');
  };
  const error = await refusalOf(open({ partitioner }), (producer) => producer.send(record));
  expect(error).toMatchObject({ ...refusal, message: 'the partitioner threw: oops' });
});

it('what a partitioner sends comes behind the records that it is asked about', async () => {
  const sent: Promise<unknown>[] = [];
  const producer: Producer = await open({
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

it('what is sent while a record is read takes neither its place nor its receipt', async () => {
  const producer = await open();
  await cluster.run(producer.send(record));
  let reads = 0;
  const sending = {
    topic: 'orders',
    get value() {
      // The first read is its check.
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
  ['a batch that is no list', (producer) => producer.sendBatch(new Set([record]) as never)],
  ['headers that are no pairs', (producer) => producer.send({ ...record, headers: [1] as never })],
  [
    'a header without a value',
    (producer) => producer.send({ ...record, headers: [{ key: 'source' }] as never }),
  ],
  ['headers that are null', (producer) => producer.send({ ...record, headers: null as never })],
  ['headers in a map', (producer) => producer.send({ ...record, headers: new Map() as never })],
  ['a barrier without a level', (producer) => producer.barrier({} as never)],
  ['a barrier at no replica', (producer) => producer.barrier({ replicas: 0 })],
  ['a barrier for no time', (producer) => producer.barrier({ replicas: 1, timeoutMs: Number.NaN })],
  [
    'a level that there is not',
    async (producer) => (await producer.send(record)).reached('al' as never),
  ],
] satisfies [string, (producer: Producer) => Promise<unknown>][])(
  '%s is refused',
  async (_, call) => {
    expect(await refusalOf(open(), call)).toMatchObject(refusal);
  },
);

it('a time in the far future is refused, and harms no record beside it', async () => {
  const producer = await open();
  const future = { ...record, timestamp: 4e15 };
  const refused = [rejection(producer.send(future))];
  const sent = producer.send(record);
  const given = [record, future, record];
  refused.push(rejection(producer.sendBatch(given)));
  for (const error of await cluster.run(Promise.all(refused)))
    expect(error).toMatchObject({ code: 'INVALID_TIMESTAMP' });
  await cluster.run(sent);
  expect(cluster.topics.get('orders')?.partitions[0]?.values()).toEqual(['v', 'v', 'v']);
});

it.each([
  { deliveryTimeoutMs: Infinity },
  { deliveryTimeoutMs: Infinity, requestTimeoutMs: Infinity },
  { batchBytesTarget: Infinity },
])('records share a batch and are written where there is no bound: %o', async (options) => {
  const producer = await open(options);
  await cluster.run(Promise.all([producer.send(record), producer.send(record)]));
  expect(written()).toEqual(['v', 'v']);
  expect(cluster.topics.get('orders')?.partitions[0]?.batches).toHaveLength(1);
});

async function refusalOf(
  opening: Promise<Producer>,
  call: (producer: Producer) => Promise<unknown>,
) {
  const producer = await opening;
  return cluster.run(rejection(call(producer)), 1_000);
}
