/** kafkajs and Highwater's client behind one interface, so that a test of a test cluster runs with both. */
import kafkajs from 'kafkajs';
import { onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import type { Cluster } from '../../../tools/testing/index.ts';

export interface TestProducer {
  send(topic: string, value: string): Promise<unknown>;
}

export interface TestConsumer {
  /** The values that its handler has been given. */
  readonly seen: readonly string[];
  stop(): Promise<void>;
}

export interface TestClient {
  readonly name: string;
  /** It closes when the test ends. */
  producer(
    cluster: Cluster,
    options?: { clientId?: string; idempotent?: boolean },
  ): Promise<TestProducer>;
  /** Reads the topic `orders` in a group, by default `billing`, until the test ends. */
  consumer(
    cluster: Cluster,
    options?: { clientId?: string; group?: string; from?: 'earliest' | 'latest' },
  ): Promise<TestConsumer>;
}

process.env['KAFKAJS_NO_PARTITIONER_WARNING'] = '1';

export function kafkaOn(
  { brokers }: Cluster,
  options: Partial<kafkajs.KafkaConfig> = {},
): kafkajs.Kafka {
  const retry = { initialRetryTime: 10, maxRetryTime: 200, retries: 100 };
  return new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING, retry, ...options });
}

export async function connected<Part extends Pick<kafkajs.Admin, 'connect' | 'disconnect'>>(
  part: Part,
): Promise<Part> {
  onTestFinished(() => part.disconnect());
  await part.connect();
  return part;
}

export const kafkajsClient: TestClient = {
  name: 'kafkajs',
  async producer(cluster, { clientId = 'shop', idempotent = false } = {}) {
    const retry = { initialRetryTime: 10, maxRetryTime: 200, retries: 100 };
    const producer = await connected(
      kafkaOn(cluster, { clientId }).producer({ idempotent, retry }),
    );
    return { send: (topic, value) => producer.send({ topic, messages: [{ value }] }) };
  },
  async consumer(cluster, { clientId = 'billing', group = 'billing', from = 'earliest' } = {}) {
    const retry = { initialRetryTime: 10, maxRetryTime: 200, retries: 100 };
    const options = {
      groupId: group,
      maxWaitTimeInMs: 20,
      heartbeatInterval: 50,
      sessionTimeout: 6_000,
      retry,
    };
    const consumer = await connected(kafkaOn(cluster, { clientId }).consumer(options));
    const seen: string[] = [];
    await consumer.subscribe({ topic: 'orders', fromBeginning: from === 'earliest' });
    // This resolves only once the consumer has joined, which a test may be holding up.
    const run = () =>
      void consumer.run({
        eachMessage: ({ message }) => Promise.resolve(void seen.push(String(message.value))),
      });
    // kafkajs gives up for good if its FindCoordinator request fails on every broker, whatever the reason.
    consumer.on(consumer.events.CRASH, ({ payload: { error } }) => {
      if (error.name === 'KafkaJSGroupCoordinatorNotFound') run();
    });
    run();
    return { seen, stop: () => consumer.disconnect() };
  },
};

export async function highwaterOn({ brokers }: Cluster, clientId = 'shop') {
  const client = await connect({ brokers, clientId, logger: false });
  onTestFinished(() => client.close());
  return client;
}

export const highwaterClient: TestClient = {
  name: "Highwater's client",
  async producer(cluster, { clientId = 'shop', idempotent = true } = {}) {
    const producer = (await highwaterOn(cluster, clientId)).producer({ idempotent });
    return { send: (topic, value) => producer.send({ topic, value }) };
  },
  async consumer(cluster, { clientId = 'billing', group = 'billing', from = 'earliest' } = {}) {
    const client = await highwaterOn(cluster, clientId);
    const consumer = client.consumer({
      group,
      topics: ['orders'],
      from,
      autoCommitIntervalMs: 20,
      sessionTimeoutMs: 3_000,
    });
    const seen: string[] = [];
    void consumer.run((record) => void seen.push(record.text() ?? '')).catch(() => undefined);
    return { seen, stop: () => client.close() };
  },
};

export const clients = [kafkajsClient, highwaterClient];

export async function valuesOf(cluster: Cluster, topic: string): Promise<(string | null)[]> {
  return (await cluster.read(topic)).map(({ value }) => value);
}
