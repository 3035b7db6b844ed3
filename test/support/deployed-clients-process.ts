/**
 * Writes to a new topic with Highwater's client and with kafkajs until standard input ends, and prints
 * a line after each round. Every acknowledged record must then have reached a consumer group that ran
 * throughout, and a new one that reads the log again. Any failed send ends the process with an error.
 *
 * Arguments: BROKER TOPIC [USER PASSWORD CA-FILE]
 */
import { readFileSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { connect } from '../../client/index.ts';

const [broker = '', topic = '', user, password = '', caFile = ''] = process.argv.slice(2);
const partitions = [0, 1, 2, 3];
const ca = user === undefined ? '' : readFileSync(caFile);
const stopping = new AbortController();
process.stdin.resume().once('end', () => stopping.abort());

// Forwards ports as Docker does on its host.
for (const mapping of process.env['PUBLISHED_PORTS']?.split(',').filter(Boolean) ?? []) {
  const [host, port, targetPort, target] = mapping.split(':');
  createServer((socket) =>
    pipeline(socket, createConnection(Number(targetPort), target), socket, () => undefined),
  )
    .listen(Number(port), host)
    .unref();
}

const hw = await connect({
  brokers: [broker],
  ...(user !== undefined && { user, password, tls: { ca } }),
});
await hw.admin.createTopic({ name: topic, partitions: partitions.length, replicationFactor: 3 });
const producer = hw.producer();
const kafka = new kafkajs.Kafka({
  brokers: [broker],
  logLevel: kafkajs.logLevel.NOTHING,
  // By default, kafkajs gives up before a DNS record expires.
  retry: { retries: 30, maxRetryTime: 2000 },
  ...(user !== undefined && {
    ssl: { ca },
    sasl: { mechanism: 'scram-sha-512', username: user, password },
  }),
}).producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
await kafka.connect();

const acknowledged: string[] = [];

/** Starts a consumer group, and returns a function that waits until it has every acknowledged record. */
function consume(group: string): () => Promise<void> {
  const received = new Set<string | undefined>();
  const consumer = hw.consumer({ group, topics: [topic], from: 'earliest' });
  void consumer.run((record) => void received.add(record.text()));
  return async () => {
    for (const deadlineMs = Date.now() + 60_000; ; await sleep(100)) {
      const missing = acknowledged.filter((value) => !received.has(value));
      if (missing.length === 0) return;
      if (Date.now() > deadlineMs)
        throw new Error(`group ${group} did not receive: ${missing.join()}`);
    }
  };
}

async function write(
  client: string,
  send: (record: { partition: number; value: string }) => Promise<unknown>,
): Promise<void> {
  let slowestMs = 0;
  let round = 0;
  for (; !stopping.signal.aborted; round++) {
    const records = partitions.map((partition) => ({
      partition,
      value: `${client} ${round} ${partition}`,
    }));
    const startMs = Date.now();
    await Promise.all(records.map(send));
    acknowledged.push(...records.map(({ value }) => value));
    slowestMs = Math.max(slowestMs, Date.now() - startMs);
    process.stdout.write(`${client} sent\n`);
    await sleep(100);
  }
  process.stdout.write(
    `${topic}, ${client}: ${round * partitions.length} records, slowest ${slowestMs} ms\n`,
  );
}

const waitForLiveGroup = consume(`${topic}-live`);
await Promise.all([
  write('highwater', (record) => producer.send({ topic, ...record })),
  // One partition per call, or kafkajs may skip those whose leader moves (docs/client/kafka-clients.md).
  write('kafkajs', (message) => kafka.send({ topic, messages: [message] })),
]);
await Promise.all([waitForLiveGroup(), consume(`${topic}-later`)()]);
await Promise.all([kafka.disconnect(), hw.close()]);
