/** Scenarios in which the handler of a transform fails, shared by tests and mutants. */

import { deepStrictEqual, ok } from 'node:assert';
import type { TransformHandler, TransformOptions } from '../../../client/consumer/transform.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { startCluster } from '../../sim/scenarios/setup.ts';

export const deadLetter = { topic: 'dead' };
export const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

/** Starts a node whose topic `in` holds the numbers below `count`, each at that offset, under ten keys. */
export async function startTransform(count: number) {
  const { world, cluster, client } = await startCluster(['broker,controller'], 1_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  for (const name of ['in', 'out', 'dead'])
    await run(client.admin.createTopic({ name, partitions: 1 }));
  await run(
    client
      .producer()
      .sendBatch(numbers(count).map((n) => ({ topic: 'in', key: `${n % 10}`, value: `${n}` }))),
  );
  const consumer = client.consumer({ group: 'g', topics: ['in'], from: 'earliest' });
  const readAll = async (topic: string) => {
    // The markers of a transaction follow the response to its commit.
    await sleep(time.clock, 50);
    const records = [];
    for await (const record of client.reader({ topic, from: 'earliest', to: 'latest' }))
      records.push(record);
    return records;
  };
  return {
    time,
    cluster,
    client,
    consumer,
    run,
    pause: (ms: number) => sleep(time.clock, ms),
    records: (topic: string) => run(readAll(topic)),
    values: async (topic: string) => (await run(readAll(topic))).map(({ value }) => Number(value)),
    /** Transforms until every record is committed. */
    async finish(handler: TransformHandler, options: TransformOptions): Promise<void> {
      const running = consumer.transform(handler, options);
      const closeWhenDone = async (): Promise<void> => {
        while (client.stats().recordsHandled + client.stats().deadLetters < count)
          await sleep(time.clock, 20);
        await consumer.close();
      };
      await run(Promise.all([running, closeWhenDone()]));
    },
  };
}

/** Handlers take random times and fail at random, before or after they send. Every seventh always fails. */
export async function expectOneResultEach(byKey: number): Promise<void> {
  const t = await startTransform(40);
  const random = new SeededRandom(byKey);
  const isPoison = (n: number): boolean => n % 7 === 3;
  const failedOnce = new Set<number>();
  const handler: TransformHandler = async ({ value }, tx) => {
    const n = Number(value);
    await t.pause(random.below(5));
    const fails = isPoison(n) || (!failedOnce.has(n) && random.below(5) === 0);
    if (!fails || random.below(2) === 0) void tx.send({ topic: 'out', value });
    if (!fails) return;
    failedOnce.add(n);
    throw new Error('no');
  };
  await t.finish(handler, {
    concurrency: { byKey },
    retry: { retries: 2, initialDelayMs: 5 },
    deadLetter,
  });
  ok(![...failedOnce].every(isPoison), 'no retry succeeded');
  // The sort is stable, so this also checks the order within each key.
  const byItsKey = (values: number[]) => values.sort((a, b) => (a % 10) - (b % 10));
  deepStrictEqual(
    byItsKey(await t.values('out')),
    byItsKey(numbers(40).filter((n) => !isPoison(n))),
  );
  deepStrictEqual(byItsKey(await t.values('dead')), byItsKey(numbers(40).filter(isPoison)));
}

/** The first attempt fails while another of its branches is about to send. */
export async function expectLateSendIgnored(): Promise<void> {
  const t = await startTransform(1);
  let attempts = 0;
  await t.finish(
    ({ value }, tx) =>
      Promise.all([
        t.pause(10).then(() => void tx.send({ topic: 'out', value })),
        ++attempts === 1 ? Promise.reject(new Error('no')) : Promise.resolve(),
      ]),
    { retry: { initialDelayMs: 50 } },
  );
  deepStrictEqual(await t.values('out'), [0]);
}

/**
 * The broker refuses a whole batch for one old timestamp. The producer would have sent that record
 * alone, but it has not yet heard of the topic's new limit.
 */
export async function expectOnlyCulpritBlamed(): Promise<void> {
  const t = await startTransform(8);
  const limit = 'message.timestamp.before.max.ms';
  const isLimited = () => topicNamed(t.cluster.image, 'out')?.config.has(limit) === true;
  await t.finish(
    async ({ offset, value }, tx) => {
      if (!isLimited()) void t.client.admin.alterTopic('out', { [limit]: '1h' });
      while (!isLimited()) await t.pause(0.1);
      void tx.send({ topic: 'out', value, ...(offset === 5n && { timestamp: 1 }) });
    },
    { deadLetter },
  );
  deepStrictEqual([await t.values('out'), await t.values('dead')], [[0, 1, 2, 3, 4, 6, 7], [5]]);
}

/** The first record needs a long retry delay, after the second has already sent. */
export async function expectOutputAheadAborted(): Promise<void> {
  const t = await startTransform(2);
  let attempts = 0;
  await t.finish(
    async ({ offset, value }, tx) => {
      if (offset === 0n && ++attempts === 1)
        await t.pause(20).then(() => Promise.reject(new Error('no')));
      await tx.send({ topic: 'out', value });
    },
    { concurrency: 2, retry: { initialDelayMs: '2s' } },
  );
  deepStrictEqual(await t.values('out'), [0, 1]);
}
