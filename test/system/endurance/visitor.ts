/**
 * A short-lived application. Each visit connects, creates a topic, uses one feature and deletes what
 * it made. The run kills this process at any moment, which leaves members, transactions and locks behind.
 */
import { randomUUID } from 'node:crypto';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { type Client, connect, HighwaterError } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { clientTls } from './tls.ts';

const brokers = process.argv.slice(2);
const recordCount = 100;
const value = 'v'.repeat(200);
/** A cluster remembers an idle transactional ID for a week, so unique ones could never level off. */
const transactionalIds = 50;
const anyName = (): string => `visitor-${Math.floor(Math.random() * transactionalIds)}`;
const recordsFor = (topic: string) =>
  Array.from({ length: recordCount }, (_, index) => ({ topic, key: `${index}`, value }));

async function consumeAll(client: Client, name: string): Promise<void> {
  await using consumer = client.consumer({ group: name, topics: [name], from: 'earliest' });
  let count = 0;
  for await (const record of consumer)
    if (++count === recordCount) return await consumer.commit(record);
}

/** The topic, and the group or queue, are called `name`. */
const visits = {
  async group(client: Client, name: string): Promise<void> {
    await client.producer({ compression: 'lz4' }).sendBatch(recordsFor(name));
    await consumeAll(client, name);
    await deleteGroup(client, name);
  },

  async transaction(client: Client, name: string): Promise<void> {
    const producer = client.producer({ transactionalId: anyName() });
    await producer.sendBatch(recordsFor(name), { atomic: true });
    await consumeAll(client, name);
    await deleteGroup(client, name);
  },

  async lock(client: Client, name: string): Promise<void> {
    await using lock = await client.lock(name);
    await lock.fence(name);
    await client.producer().sendBatch(recordsFor(name), { guard: lock });
  },

  async queue(client: Client, name: string): Promise<void> {
    await client.admin.createQueue({ name, topics: [name] });
    await client.producer().sendBatch(recordsFor(name));
    const worker = client.queue(name);
    const positions = new Set<string>();
    for await (const job of worker) {
      await job.ack();
      if (positions.add(`${job.partition}@${job.offset}`).size === recordCount) break;
    }
    await worker.close();
    await whenEmpty(() => client.admin.deleteQueue(name));
  },

  async kafka(client: Client, name: string): Promise<void> {
    const kafka = new Kafka({ brokers, ssl: clientTls, logLevel: logLevel.NOTHING });
    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
    const consumer = kafka.consumer({ groupId: name, maxWaitTimeInMs: 100 });
    try {
      await producer.connect();
      await producer.send({ topic: name, messages: recordsFor(name) });
      await consumer.subscribe({ topic: name, fromBeginning: true });
      const keys = new Set<string>();
      await consumer.run({
        eachMessage: async ({ message }) => void keys.add(String(message.key)),
      });
      await until(
        async () => keys.size,
        (size) => size === recordCount,
        'every record',
        60_000,
      );
    } finally {
      await Promise.all([producer.disconnect(), consumer.disconnect()]);
    }
    await deleteGroup(client, name);
  },
};

function deleteGroup(client: Client, name: string): Promise<void> {
  return whenEmpty(() => client.groups.delete(name));
}

/** A member whose coordinator restarted while it left stays until its session ends. */
async function whenEmpty(remove: () => Promise<void>): Promise<void> {
  await until(() => remove().then(() => true), Boolean, 'the last member to leave', 90_000);
}

process.once('disconnect', () => process.exit());
for (;;)
  for (const [kind, visit] of Object.entries(visits)) {
    const name = `visit-${Date.now()}-${randomUUID()}`;
    try {
      await using client = await connect({ brokers, tls: clientTls, logger: false });
      await client.admin.createTopic({ name, partitions: 3 });
      await visit(client, name);
      await client.admin.deleteTopic(name);
      process.send?.({ kind });
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      process.send?.({ kind, error: `${code}: ${message}` });
    }
  }
