/**
 * Does what a first test does: creates a topic, writes a record and consumes it in a group, with
 * kafkajs. Without an address, it starts a test cluster first. Arguments: a number of nodes, or an address.
 */
import { setTimeout as sleep } from 'node:timers/promises';

const [target] = process.argv.slice(2);
const nodes = Number(target);
const testing = nodes > 0 ? await import('highwater-testing') : undefined;
const cluster = await testing?.startCluster({ nodes });
const { Kafka, logLevel } = (await import('kafkajs')).default;

// Short pauses, so that Kafka is not charged for kafkajs's back-off while it starts.
const retry = { initialRetryTime: 20, maxRetryTime: 50, retries: 10_000 };
const kafka = new Kafka({
  brokers: cluster?.brokers ?? [target],
  logLevel: logLevel.NOTHING,
  retry,
});
const topic = `orders-${process.pid}`;
const [admin, producer] = [kafka.admin(), kafka.producer({ retry })];
const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 50, retry });
await Promise.all([admin.connect(), producer.connect(), consumer.connect()]);
await admin.createTopics({ topics: [{ topic }], waitForLeaders: false });
while (!(await producer.send({ topic, messages: [{ value: 'book' }] }).catch(() => false)))
  await sleep(20);
await consumer.subscribe({ topic, fromBeginning: true });
await new Promise((eachMessage) => consumer.run({ eachMessage }));
const figures = { consumedAtMs: Date.now(), rss_MB: process.memoryUsage.rss() / 1e6 };
await Promise.all([admin.disconnect(), producer.disconnect(), consumer.disconnect()]);

if (cluster !== undefined) {
  const timed = async (work) => {
    const startMs = performance.now();
    await work();
    return performance.now() - startMs;
  };
  figures.reset_ms = await timed(() => cluster.reset());
  await cluster.close();
  figures.next_cluster_ms = await timed(async () =>
    (await testing.startCluster({ nodes })).close(),
  );
}
console.log(JSON.stringify(figures));
