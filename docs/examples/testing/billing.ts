/** The application under test: it writes a bill for each order. */
import { Kafka, logLevel } from 'kafkajs';

export async function startBilling(brokers: string[]): Promise<{ stop(): Promise<void> }> {
  const kafka = new Kafka({ clientId: 'billing', brokers, logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  const consumer = kafka.consumer({
    groupId: 'billing',
    maxWaitTimeInMs: 100,
    heartbeatInterval: 200,
  });
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic: 'orders', fromBeginning: true });
  await consumer.run({
    async eachMessage({ message: { key, value } }) {
      await producer.send({ topic: 'bills', messages: [{ key, value: `bill for ${value}` }] });
    },
  });
  return {
    async stop() {
      await consumer.disconnect();
      await producer.disconnect();
    },
  };
}
