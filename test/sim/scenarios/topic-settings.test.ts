/** What a topic's settings, its own or inherited, do to its records. */
import { beforeAll, expect, it } from 'vitest';
import { HighwaterError, type ProducerRecord } from '../../../client/index.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { initProducerIdApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import { type BatchSeal, unsequenced } from '../../../proto/records/batch-builder.ts';
import { gzipCodec } from '../../../proto/records/compression/gzip.ts';
import { batchOfSize } from '../../proto/records/records.ts';
import { startCluster } from './setup.ts';

const dayMs = 86_400_000;
let node: Awaited<ReturnType<typeof startCluster>>;
beforeAll(async () => {
  node = await startCluster(['broker,controller'], 1_000);
});

const run = <Value>(promise: Promise<Value>) => node.world.time.complete(promise, 60_000);

/** Sends the records in one tick, and resolves to their error codes. */
function outcomes(topic: string, ...records: Omit<ProducerRecord, 'topic'>[]) {
  const producer = node.client.producer();
  const sends = records.map((record) =>
    producer.send({ ...record, topic }).then(
      () => 'ok',
      (error: unknown) => HighwaterError.from(error).code,
    ),
  );
  return run(Promise.all(sends));
}

it('a compacted topic refuses a new keyless batch, but recognizes the retry of an earlier one', async () => {
  const { client, cluster } = node;
  await run(client.admin.createTopic({ name: 'table' }));
  const kafka = await run(cluster.connectKafka(1));
  const { producerId } = await run(kafka.send(initProducerIdApi, 1, {}));
  const send = async (seal: BatchSeal) => {
    const topicData = [{ name: 'table', partitionData: [{ records: batchOfSize(500, seal) }] }];
    const { responses } = await run(
      kafka.send(produceApi, 9, { acks: -1, timeoutMs: 5_000, topicData }),
    );
    return responses[0]?.partitionResponses[0]?.errorCode;
  };
  const first = { producerId, producerEpoch: 0, baseSequence: 0 };
  expect(await send(first)).toBe(0);
  await run(
    client.admin.alterTopic('table', {
      'cleanup.policy': 'compact,delete',
      'message.timestamp.type': 'LogAppendTime',
    }),
  );
  expect(await send(first)).toBe(0);
  for (const seal of [
    { ...first, baseSequence: 1 },
    { ...unsequenced, codec: gzipCodec },
  ])
    expect(await send(seal)).toBe(kafkaErrors.INVALID_RECORD);
  expect(
    await outcomes('table', { key: 'k', value: 'v' }, { value: 'v' }, { key: '', value: 'v' }),
  ).toEqual(['ok', 'INVALID_RECORD', 'ok']);
});

it("only the records outside a topic's timestamp limits fail", async () => {
  const config = {
    'message.timestamp.before.max.ms': 2 * dayMs,
    'message.timestamp.after.max.ms': 4 * dayMs,
  };
  await run(node.client.admin.createTopic({ name: 'timed', config }));
  const nowMs = Math.floor(node.world.time.clock.wall());
  const records = [-1, -3, 3, 5].map((days) => ({ value: 'v', timestamp: nowMs + days * dayMs }));
  expect(await outcomes('timed', ...records)).toEqual([
    'ok',
    'INVALID_TIMESTAMP',
    'ok',
    'INVALID_TIMESTAMP',
  ]);
});

it('new cluster-wide defaults reach the clients and the open logs of an existing topic', async () => {
  const { admin } = node.client;
  await run(admin.createTopic({ name: 'events' }));
  const large = { value: Buffer.alloc(1_100_000) };
  expect(await outcomes('events', large)).toEqual(['RECORD_TOO_LARGE']);
  await run(admin.alterTopicDefaults({ 'max.message.bytes': 50_000_000 }));
  expect(await outcomes('events', large)).toEqual(['ok']);
  await expect(
    run(node.client.producer().send({ topic: 'events', value: Buffer.alloc(11_000_000) })),
  ).rejects.toThrow("the brokers' limit of 10485760 bytes");
  await node.world.time.advance(1_000);
  await run(admin.alterTopicDefaults({ 'retention.ms': 1 }));
  await node.world.time.advance(2_000);
  const [stats] = await run(admin.topicStats({ topic: 'events' }));
  expect(stats?.partitions[0]?.logStartOffset).toBe(1n);
});
