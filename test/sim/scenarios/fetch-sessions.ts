/**
 * Scenarios of Kafka's fetch sessions: their cost, their epochs and their budget
 * (rules sessions-match-full-fetches and fetch-sessions-are-bounded).
 */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { PartitionReader } from '../../../broker/api/fetch/partition-reader.ts';
import { SessionCache } from '../../../broker/listeners/kafka/core/session-cache.ts';
import { fetchApi } from '../../../proto/kafka/messages/records.ts';
import { batchHeaders } from '../../../proto/records/batch-header.ts';
import {
  type FetchRequest,
  FetchSessionClient,
  partitionsOf,
} from '../../support/fetch-session-client.ts';
import { kafkaErrorName } from '../cluster/clients/kafka-brokers.ts';
import { createScraper, startCluster } from './setup.ts';

/** Starts one node with the topic `t`. */
async function start(
  partitions: number,
  overrides: Parameters<typeof startCluster>[2] = {},
  config: Record<string, string> = {},
) {
  const { world, cluster, client } = await startCluster(['broker,controller'], 2_000, overrides);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', partitions, config }));
  await world.time.advance(500);
  const producer = client.producer();
  const scrape = createScraper(world);
  const [node] = cluster.nodes;
  ok(node);
  /** Connects a consumer of the first `count` partitions. */
  const consumer = async (count = partitions, usesSessions = true) => {
    const kafka = await run(cluster.connectKafka(1));
    const session = new FetchSessionClient(usesSessions);
    const wanted = Array.from({ length: count }, (_, partition) => ({
      topic: 't',
      partition,
      fetchOffset: 0,
    }));
    const send = async (options: FetchRequest = {}) => {
      const response = await kafka.send(fetchApi, 12, { ...session.request(wanted), ...options });
      session.onResponse(response);
      const results = partitionsOf(response);
      const served: number[] = [];
      for (const { partitionIndex, records } of results) {
        const [position, last] = [wanted[partitionIndex], [...batchHeaders(records)].at(-1)];
        if (position === undefined || last === undefined) continue;
        position.fetchOffset = last.lastOffset + 1;
        served.push(partitionIndex);
      }
      return { error: kafkaErrorName(response.errorCode), results, served, id: response.sessionId };
    };
    return { kafka, send, fetch: (options?: FetchRequest) => run(send(options)) };
  };
  return {
    ...{ time: world.time, admin: client.admin, run, consumer },
    write: (partition: number) => run(producer.send({ topic: 't', partition, value: 'x' })),
    metric: (name: string) => scrape(node, `kafka_fetch_${name}`),
  };
}

/** Counts the attempts to read a partition while `work` runs. */
async function countReads(work: () => Promise<void>): Promise<number> {
  const { prototype } = PartitionReader;
  const step = Reflect.get(prototype, 'step');
  let count = 0;
  prototype.step = function (limits) {
    count++;
    return step.call(this, limits);
  };
  await work().finally(() => (prototype.step = step));
  return count;
}

/** Delivers ten records of one partition, each to a fetch that waits for it. */
export async function expectIdlePartitionsUnread(usesSessions: boolean): Promise<void> {
  const { time, admin, run, consumer, write } = await start(200);
  const reads: number[] = [];
  for (const width of [6, 200]) {
    const { kafka, send, fetch } = await consumer(width, usesSessions);
    const busy = width - 1;
    while ((await fetch()).served.length > 0);
    await run(admin.createTopic({ name: `unrelated-${width}`, partitions: 1 }));
    const deliver = async (): Promise<void> => {
      for (let count = 0; count < 10; count++) {
        const polling = send({ minBytes: 1, maxWaitMs: 30_000 });
        await time.advance(10);
        await write(busy);
        const { served, results } = await time.complete(polling, 100);
        deepStrictEqual([served, results.length], [[busy], usesSessions ? 1 : width]);
      }
    };
    reads.push(await countReads(deliver));
    kafka.close();
  }
  ok(
    reads[0] === reads[1] && Number(reads[0]) >= 10,
    `rule fetch-sessions-are-bounded: the fetches made ${reads.join(' and ')} reads`,
  );
}

export async function expectPartitionsTakeTurns(): Promise<void> {
  const { consumer, write } = await start(3);
  const { fetch } = await consumer();
  await fetch();
  for (const partition of [0, 0, 0, 1, 1, 2]) await write(partition);
  const served: number[] = [];
  for (let count = 0; count < 7; count++) served.push(...(await fetch({ maxBytes: 1 })).served);
  deepStrictEqual(
    served,
    [0, 1, 2, 0, 1, 0],
    'rule sessions-match-full-fetches: a partition was left out of its turn',
  );
}

export async function expectEpochsChecked(): Promise<void> {
  const { consumer, run } = await start(1);
  const [{ kafka, fetch }, other] = [await consumer(), await consumer()];
  const { id: sessionId } = await fetch();
  await other.fetch();
  const errorOf = async (sessionEpoch: number, connection = kafka, version = 12) =>
    kafkaErrorName(
      (await run(connection.send(fetchApi, version, { sessionId, sessionEpoch }))).errorCode,
    );
  strictEqual(
    await errorOf(1, other.kafka),
    'FETCH_SESSION_ID_NOT_FOUND',
    'rule sessions-match-full-fetches: a foreign session',
  );
  strictEqual(
    await errorOf(2),
    'INVALID_FETCH_SESSION_EPOCH',
    'rule sessions-match-full-fetches: a lost request went unnoticed',
  );
  strictEqual(await errorOf(1, kafka, 13), 'FETCH_SESSION_TOPIC_ID_ERROR');
  strictEqual(await errorOf(1), 'NONE');
  strictEqual(
    await errorOf(1),
    'INVALID_FETCH_SESSION_EPOCH',
    'rule sessions-match-full-fetches: a lost response went unnoticed',
  );
  strictEqual(await errorOf(-1), 'NONE');
  strictEqual(
    await errorOf(2),
    'FETCH_SESSION_ID_NOT_FOUND',
    'rule sessions-match-full-fetches: a closed session was used',
  );
}

/** The budget holds one session of 20 partitions and two of 2. */
export async function expectEvictedConsumerResumes(): Promise<void> {
  const { time, consumer, write, metric } = await start(20, { fetchSessionBytes: 24_000 });
  strictEqual(await metric('session_evictions_total'), 0);
  const [small, first, second] = [await consumer(2), await consumer(), await consumer()];
  for (const { fetch } of [small, first, second]) await fetch();
  await write(1);
  const { error, results } = await first.fetch();
  deepStrictEqual(
    [error, results],
    ['FETCH_SESSION_ID_NOT_FOUND', []],
    'rule fetch-sessions-are-bounded: over the budget',
  );
  deepStrictEqual(
    (await small.fetch()).results.length,
    1,
    'rule fetch-sessions-are-bounded: a small session was evicted',
  );
  deepStrictEqual((await second.fetch()).served, [1]);

  const waiting = second.send({ minBytes: 1, maxWaitMs: 1_000 });
  await time.advance(10);
  deepStrictEqual((await first.fetch()).served, [1]);
  strictEqual(
    await metric('session_evictions_total'),
    1,
    'rule fetch-sessions-are-bounded: a waiting session was evicted',
  );
  strictEqual(await metric('session_partitions{kind="incremental"}'), 42);

  waiting.catch(() => undefined);
  for (const { kafka } of [small, first, second]) kafka.close();
  await time.advance(100);
  const left = [await metric('sessions{kind="incremental"}'), await metric('session_cache_bytes')];
  deepStrictEqual(
    left,
    [0, 0],
    'rule fetch-sessions-are-bounded: a session outlived its connection',
  );
}

export function expectHeaviestPrincipalEvicted(): void {
  const cache = new SessionCache<{ owner: string }>(100);
  const [large, oldest] = [{ owner: 'modest' }, { owner: 'greedy' }];
  cache.add(large, 40);
  cache.add(oldest, 10);
  const evicted = Array.from({ length: 50 }, () => cache.add({ owner: 'greedy' }, 10)).flat();
  ok(
    !evicted.includes(large),
    "rule fetch-sessions-are-bounded: one principal displaced another's session",
  );
  deepStrictEqual([evicted[0] === oldest, evicted.length, cache.bytes], [true, 45, 100]);
}

/** A consumer of a tiered topic starts in the bucket, and later sees retention trim the bucket. */
export async function expectTieredPartitionFollowed(): Promise<void> {
  const { time, admin, run, consumer, write } = await start(
    2,
    { settings: { 'retention-check-ms': '300' }, tiering: { checkMs: 100 } },
    {
      'remote.storage.enable': 'true',
      'remote.upload.interval.ms': '100',
      'local.retention.ms': '0',
    },
  );
  await write(0);
  await time.advance(5_000);
  const { fetch } = await consumer();
  const served: number[] = [];
  for (let count = 0; count < 5; count++) served.push(...(await fetch()).served);
  deepStrictEqual(
    served,
    [0],
    'rule sessions-match-full-fetches: a record in the bucket was not delivered',
  );
  await run(admin.alterTopic('t', { 'retention.ms': '1000' }));
  await time.advance(10_000);
  const starts = (await fetch()).results.map(({ logStartOffset }) => logStartOffset);
  deepStrictEqual(
    starts,
    [1],
    'rule sessions-match-full-fetches: the new log start offset was not reported',
  );
}

/** The second record stays unread through several fetches, which the quota cuts short. */
export async function expectQuotaOnlyDelays(): Promise<void> {
  const { admin, run, consumer, write } = await start(2);
  await run(admin.quotas.set('User:*', { fetchBytesPerSecond: 4 }));
  const { fetch } = await consumer();
  await write(0);
  deepStrictEqual((await fetch()).served, [0]);
  await write(1);
  const rounds: number[][] = [];
  for (let count = 0; count < 6; count++) rounds.push((await fetch()).served);
  deepStrictEqual(
    [rounds[0], rounds.flat()],
    [[], [1]],
    'rule sessions-match-full-fetches: a quota hid a record',
  );
}
