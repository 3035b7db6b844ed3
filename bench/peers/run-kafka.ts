/** `node bench/peers/run-kafka.ts`: runs the Kafka cluster of `compare` until interrupted, and prints its address. */
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { kafkaJars, peersPath, requireInstalled } from './locations.ts';
import { startKafka } from './peer-cluster.ts';

requireInstalled(kafkaJars);
const interrupted = new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve));
const directory = await mkdtemp(join(peersPath, 'data-'));
try {
  await using kafka = await startKafka(directory);
  process.stdout.write(`${kafka.brokers.join(',')}\n`);
  await interrupted;
} finally {
  await rm(directory, { recursive: true, force: true });
}
