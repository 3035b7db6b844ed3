/** Compares typed JSON topics with hand-written JSON calls. The broker runs in its own process. */
import { z } from 'zod';
import { type Client, type Codec, codecs, connect, defineTopic } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { interleave, median, ratios } from '../harness/rounds.ts';

const orderSchema = z.object({
  id: z.number(),
  customer: z.string(),
  currency: z.enum(['EUR', 'USD']),
  address: z.string(),
  lines: z.array(z.object({ item: z.string(), count: z.number(), cents: z.number() })),
});
type Order = z.infer<typeof orderSchema>;

const recordCount = 30_000;
const sendsInFlight = 1_000;
const warmUpRounds = 2;

export const typedBench: Bench = {
  name: 'typed',
  purpose: 'Throughput of typed JSON topics relative to JSON.stringify and JSON.parse.',
  goals: ['json', 'zod'].map((name) => ({
    key: `${name}_vs_manual`,
    goal: { atLeast: 0.8 },
    meaning: `records sent and read back per second, ${name} topic ÷ unvalidated JSON by hand`,
  })),
  async run(context) {
    const cluster = await ProcessCluster.start({
      nodes: 1,
      directory: await context.freshDirectory('cluster'),
    });
    try {
      await using hw = await connect({ brokers: cluster.brokers });
      return await measure(context, hw);
    } finally {
      await cluster.stop();
    }
  },
};

async function measure(context: BenchContext, hw: Client): Promise<BenchOutcome> {
  const formats = { manual: undefined, json: codecs.json<Order>(), zod: codecs.json(orderSchema) };
  let topics = 0;
  const contenders = (['manual', 'json', 'zod'] as const).map((name) => ({
    name,
    measure: () => roundTrip(context, hw, `orders-${topics++}`, formats[name]),
  }));
  await interleave(warmUpRounds, contenders);
  const rounds = await interleave(context.isQuick ? 8 : 24, contenders);
  const samples = {
    manual_records_per_s: rounds.manual,
    json_vs_manual: ratios(rounds.json, rounds.manual),
    zod_vs_manual: ratios(rounds.zod, rounds.manual),
  };
  return {
    figures: Object.fromEntries(
      Object.entries(samples).map(([key, values]) => [key, median(values)]),
    ),
    samples,
    parity: {
      nodes: 1,
      acks: 'all',
      recordCount,
      sendsInFlight,
      valueBytes: JSON.stringify(createOrder(0)).length,
    },
  };
}

/** Sends and reads back a topic of orders, by hand if there is no codec. Returns records per second. */
async function roundTrip(
  context: BenchContext,
  hw: Client,
  name: string,
  codec: Codec<Order> | undefined,
): Promise<number> {
  await hw.admin.createTopic({ name, partitions: 1, replicationFactor: 1 });
  await using producer = hw.producer();
  const topic = codec && defineTopic({ name, value: codec });
  const send = (value: Order): Promise<unknown> =>
    topic === undefined
      ? producer.send({ topic: name, key: value.customer, value: JSON.stringify(value) })
      : producer.send({ topic, key: value.customer, value });
  let matched = 0;
  const check = (key: unknown, order: Order): void => {
    if (key === order.customer && order.id === matched) matched++;
  };
  // The first send also waits for a producer ID.
  await send(createOrder(0));
  let sent = 1;
  const startMs = performance.now();
  await Promise.all(
    Array.from({ length: sendsInFlight }, async () => {
      while (sent < recordCount) await send(createOrder(sent++));
    }),
  );
  if (topic === undefined)
    for await (const record of hw.reader({ topic: name, to: 'latest' }))
      check(record.key?.toString(), JSON.parse(record.text()) as Order);
  else for await (const { key, value } of hw.reader({ topic, to: 'latest' })) check(key, value);
  if (matched !== recordCount) context.invalid(`read back ${matched} of ${recordCount} records`);
  return (recordCount * 1_000) / (performance.now() - startMs);
}

function createOrder(id: number): Order {
  return {
    id,
    customer: `customer-${id % 50}`,
    currency: 'EUR',
    address: '12 Harbour Street, 3011 Rotterdam',
    lines: [
      { item: 'book', count: 2, cents: 1_999 },
      { item: 'lamp', count: 1, cents: 4_500 },
    ],
  };
}
