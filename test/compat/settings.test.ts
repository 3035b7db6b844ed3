/** Gives real topic definitions to Highwater through librdkafka. */
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { createTopicsApi, describeConfigsApi } from '../../proto/kafka/messages/admin.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { KafkaTestClient } from '../support/kafka-client.ts';
import { startKafka } from './apache-kafka.ts';
import { installPython, Java, runCommand, skipWithout } from './toolchains.ts';

interface RoundTrip {
  readonly name: string;
  readonly given: Record<string, string>;
  readonly read: Record<string, string>;
}

let cluster: ProcessCluster;
beforeAll(async () => {
  cluster = await ProcessCluster.start({ nodes: 3 });
});
beforeEach((context) => skipWithout(context, 'python3'));
afterAll(() => cluster.stop());

async function runClient<Result>(...args: string[]): Promise<Result[]> {
  const python = await installPython(packagePath('test/compat/settings/requirements.txt'));
  const script = packagePath('test/compat/settings/clients.py');
  return JSON.parse(
    await runCommand(python, [script, cluster.brokers.join(), ...args]),
  ) as Result[];
}

it("all of Sentry's topic definitions are created and read back unchanged", async () => {
  const topics = await runClient<RoundTrip>('sentry');
  expect(topics).toHaveLength(77);
  for (const { name, given, read } of topics) expect(read, name).toEqual(given);
});

it('every topic setting that Apache Kafka describes is accepted at its default', async (context) => {
  skipWithout(context, 'java', 'mvn');
  await using kafka = await startKafka(context, await Java.install(), cluster.directory);
  const name = 'plain';
  const createSource = async () => {
    using connection = await KafkaTestClient.connect(kafka.address);
    await connection.send(createTopicsApi, 7, {
      topics: [{ name, numPartitions: 1, replicationFactor: 1 }],
    });
    const resources = [{ resourceType: 2, resourceName: name }];
    return (await connection.send(describeConfigsApi, 4, { resources })).results[0]?.errorCode;
  };
  await expect.poll(createSource, { timeout: 180_000, interval: 250 }).toBe(0);
  const [topic] = await runClient<RoundTrip>('copy', kafka.address, name);
  expect(Object.keys(topic?.given ?? {}).length).toBeGreaterThan(30);
  expect(topic?.read).toEqual(topic?.given);
});

it('a compacted topic refuses a keyless record with every codec, and its producer continues', async () => {
  expect(await runClient('keyless')).toEqual(
    Array.from({ length: 5 }, () => ['ok', 'INVALID_RECORD', 'ok']),
  );
});
