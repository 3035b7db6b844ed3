import { randomUUID } from 'node:crypto';
import { Kafka } from 'kafkajs';
import { expect, test } from 'vitest';

test('uses the cluster of the whole run, with a topic of its own', async () => {
  const admin = new Kafka({
    brokers: process.env.KAFKA_BOOTSTRAP_SERVERS?.split(',') ?? [],
  }).admin();
  const topic = `orders-${randomUUID()}`;
  await admin.connect();
  await admin.createTopics({ topics: [{ topic }] });
  expect(await admin.listTopics()).toContain(topic);
  await admin.disconnect();
});
