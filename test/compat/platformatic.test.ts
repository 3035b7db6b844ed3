/** Runs @platformatic/kafka in a process of its own, from the folder in which it is installed. */
import { spawn } from 'node:child_process';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../client/index.ts';
import { findCoordinatorApi } from '../../proto/kafka/messages/groups.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { KafkaTestClient } from '../support/kafka-client.ts';
import { installNpm } from './toolchains.ts';

const sources = join(import.meta.dirname, 'platformatic');

async function startMirror(brokers: readonly string[]): Promise<void> {
  const folder = await installNpm(join(sources, 'package.json'));
  const program = join(folder, 'mirror.mjs');
  await copyFile(join(sources, 'mirror.mjs'), program);
  const child = spawn(process.execPath, [program, ...brokers], { stdio: 'inherit' });
  onTestFinished(() => void child.kill('SIGKILL'));
}

async function readTopic(client: Client, topic: string): Promise<unknown[]> {
  const rows = [];
  for await (const record of client.reader({ topic, from: 'earliest', to: 'latest' }))
    rows.push([
      String(record.key),
      record.text(),
      record.timestamp,
      String(record.header('codec')),
    ]);
  return rows;
}

/** Sends a record with each codec, and waits for the copies. */
async function expectMirrored(client: Client, key: string): Promise<void> {
  for (const codec of compressionNames)
    await client
      .producer({ compression: codec })
      .send({ topic: 'input', key, value: 'pâté '.repeat(1_000), headers: { codec } });
  await expect.poll(() => readTopic(client, 'output')).toEqual(await readTopic(client, 'input'));
}

it('@platformatic/kafka reads and writes every codec, before and after a leader failover', async () => {
  const cluster = await ProcessCluster.start({ nodes: 3 });
  onTestFinished(() => cluster.stop());
  await using client = await connect({ brokers: cluster.brokers });
  // The group's coordinator must survive, because the client does not always look for a new one,
  // with Apache Kafka either. See docs/client/kafka-clients.md.
  using kafka = await KafkaTestClient.connect(cluster.brokers[0] ?? '');
  const coordinator = await kafka.send(findCoordinatorApi, 3, { key: 'mirror' });
  expect(coordinator.errorCode).toBe(0);
  const leader = coordinator.nodeId === 1 ? 2 : 1;
  const replicas = [...new Set([leader, 1, 2, 3])];
  for (const name of ['input', 'output'])
    await client.admin.createTopic({ name, assignment: [replicas] });

  await startMirror(cluster.brokers);
  await expectMirrored(client, 'before');
  await cluster.node(leader).kill('SIGKILL');
  await expectMirrored(client, 'after');
});
