/** kafkajs against a real cluster. Other Kafka clients run in `test/compat`. */
import kafkajs from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { produceApi } from '../../../proto/kafka/messages/records.ts';
import { unsequenced } from '../../../proto/records/batch-builder.ts';
import { gzipCodec } from '../../../proto/records/compression/gzip.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';
import { produceRequest } from '../../broker/listeners/kafka/records-fixture.ts';
import { batchOfSize } from '../../proto/records/records.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';

let cluster: InProcessCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster();
  client = await connect({ brokers: cluster.brokers });
});

afterAll(async () => {
  await client.close();
  await cluster.close();
});

interface Row {
  readonly key: string | null;
  readonly value: string | null;
  readonly timestamp: number;
  readonly trace: string | null;
}

const startMs = Date.now();
const timeoutMs = 30_000;
const text = (bytes: kafkajs.IHeaders[string] | null) => bytes?.toString() ?? null;

function rows(from: number, count: number) {
  return Array.from({ length: count }, (_, index) => from + index).map((n) => ({
    key: n % 3 === 0 ? null : `clé ${n}`,
    value: n % 5 === 4 ? null : `value ${n}`,
    timestamp: startMs + n,
    trace: `trace ${n}`,
  }));
}

/** Starts a group consumer that files records by offset, and returns an idempotent producer's send. */
async function startKafkajs(topic: string, received: Row[]) {
  const kafka = new kafkajs.Kafka({
    brokers: [...cluster.brokers],
    connectionTimeout: timeoutMs,
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const producer = kafka.producer({ idempotent: true });
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  onTestFinished(
    async () => void (await Promise.all([producer.disconnect(), consumer.disconnect()])),
  );
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    async eachMessage({ message: { offset, key, value, timestamp, headers } }) {
      received[Number(offset)] = {
        key: text(key),
        value: text(value),
        timestamp: Number(timestamp),
        trace: text(headers?.['trace']),
      };
    },
  });
  return (batch: ReturnType<typeof rows>) =>
    producer.send({
      topic,
      compression: kafkajs.CompressionTypes.GZIP,
      messages: batch.map(({ trace, timestamp, ...row }) => ({
        ...row,
        timestamp: String(timestamp),
        headers: { trace },
      })),
    });
}

async function readNatively(topic: string): Promise<Row[]> {
  const read: Row[] = [];
  for await (const record of client.reader({ topic, from: 'earliest', to: 'latest' }))
    read.push({
      key: text(record.key),
      value: text(record.value),
      timestamp: record.timestamp,
      trace: text(record.header('trace')),
    });
  return read;
}

describe('a pipelining Kafka producer', () => {
  it('keeps its order when some batches are validated on the worker thread', async () => {
    await client.admin.createTopic({ name: 'orders', assignment: [[1]] });
    await client.producer().send({ topic: 'orders', value: 'first' });
    using connection = await KafkaTestClient.connect(cluster.brokers[0] ?? '');
    const batches = [2e6, 1, 1e6, 1].map((bytes) =>
      batchOfSize(bytes, { ...unsequenced, codec: gzipCodec }),
    );
    const results = await Promise.all(
      batches.map((batch) =>
        connection.send(produceApi, 9, { ...produceRequest(batch), timeoutMs }),
      ),
    );
    expect(results.map(({ responses }) => responses[0]?.partitionResponses[0]?.baseOffset)).toEqual(
      [1, 2, 3, 4],
    );
  });
});

describe('kafkajs', () => {
  it('creates its topic, survives a leader failover and sees the same records as the native client', {
    tags: 'slow',
  }, async () => {
    const topic = 'events';
    const received: Row[] = [];
    const send = await startKafkajs(topic, received);
    await send(rows(0, 10));
    const native = client.producer({ compression: 'gzip' });
    await Promise.all(
      rows(10, 10).map(({ trace, ...row }) => native.send({ topic, ...row, headers: { trace } })),
    );
    await expect.poll(() => received).toEqual(rows(0, 20));

    const leader = (await client.admin.describeTopic(topic)).partitions[0]?.leader ?? 0;
    await Promise.all([send(rows(20, 10)), cluster.kill(leader)]);
    await send(rows(30, 10));
    await expect.poll(() => received).toEqual(rows(0, 40));
    expect(await readNatively(topic)).toEqual(rows(0, 40));
    await cluster.restart(leader);
    await cluster.ready();
  });
});

describe('a new test cluster', () => {
  it('serves its first kafkajs consumer and closes without making it log an error', async () => {
    await using fresh = await startDevCluster({ nodes: 1 });
    const errors: string[] = [];
    const consumer = new kafkajs.Kafka({
      brokers: [...fresh.brokers],
      connectionTimeout: timeoutMs,
      logLevel: kafkajs.logLevel.ERROR,
      logCreator: () => (entry) => errors.push(entry.log.message),
    }).consumer({ groupId: 'first', maxWaitTimeInMs: 10 });
    await consumer.subscribe({ topic: 'orders' });
    await consumer.run({ eachMessage: () => Promise.resolve() });
    await consumer.disconnect();
    await fresh.close();
    expect(errors).toEqual([]);
  });
});

it("kafkajs's resetOffsets rewinds a group to the start of the log", { tags: 'slow' }, async () => {
  const topic = 'rewound';
  await client.admin.createTopic({ name: topic, partitions: 1 });
  await using producer = client.producer();
  await producer.sendBatch(['a', 'b', 'c'].map((value) => ({ topic, value })));
  await client.groups.reset(topic, { topic, to: 'latest' });
  const admin = new kafkajs.Kafka({
    brokers: [...cluster.brokers],
    connectionTimeout: timeoutMs,
    logLevel: kafkajs.logLevel.NOTHING,
  }).admin();
  onTestFinished(() => admin.disconnect());
  await admin.connect();
  await admin.resetOffsets({ groupId: topic, topic, earliest: true });
  const resolved = await admin.fetchOffsets({
    groupId: topic,
    topics: [topic],
    resolveOffsets: true,
  });
  expect(resolved).toMatchObject([{ partitions: [{ offset: '0' }] }]);
  const received: Row[] = [];
  await startKafkajs(topic, received);
  await expect
    .poll(() => received.map(({ value }) => value), { timeout: timeoutMs })
    .toEqual(['a', 'b', 'c']);
});
