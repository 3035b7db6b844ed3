/** Runs Apache Kafka's own programs against Highwater, as the documentation describes. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import kafkajs from 'kafkajs';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { type Client, connect } from '../../client/index.ts';
import { leaderRateSetting } from '../../proto/model/settings/broker-settings.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { startKafka } from './apache-kafka.ts';
import { Java, skipWithout } from './toolchains.ts';

const patiently = { timeout: 240_000, interval: 1_000 };
let cluster: ProcessCluster;
let client: Client;

beforeAll(async () => {
  cluster = await ProcessCluster.start({ nodes: 3 });
  client = await connect({ brokers: cluster.brokers });
});
beforeEach((context) => skipWithout(context, 'java', 'mvn'));
afterAll(async () => {
  await client.close();
  await cluster.stop();
});

async function scratchFile(name: string, text: string): Promise<string> {
  const path = join(cluster.directory, name);
  await writeFile(path, text);
  return path;
}

it('MirrorMaker 2 copies records, settings and group offsets back to Apache Kafka', async (context) => {
  const java = await Java.install();
  const mirrorMaker = await Java.install(packagePath('test/compat/mirror/pom.xml'));
  await using target = await startKafka(context, java, cluster.directory);
  const admin = new kafkajs.Kafka({
    brokers: [target.address],
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { retries: 120, maxRetryTime: 1_000 },
  }).admin();
  const topic = 'orders';
  const send = (count: number) =>
    client.producer().sendBatch(Array.from({ length: count }, () => ({ topic, value: 'order' })));
  const commit = (offset: bigint) => client.groups.reset('billing', { topic, to: { offset } });
  const config = { 'retention.ms': -1, 'mirrored.from': 'cluster/topic' };
  await client.admin.createTopic({ name: topic, partitions: 1, config });
  await send(500);
  // The copy starts at offset 0, so offsets differ by 100 between the clusters.
  await client.admin.deleteRecords({ topic, partition: 0, before: 100n });
  await commit(300n);
  await admin.connect();

  const example = await readFile(packagePath('docs/examples/kafka/mm2.properties'), 'utf8');
  const properties = example
    .replace('kafka-1:9092', target.address)
    .replace('highwater-1:9092', cluster.brokers.join(','));
  await using _mirror = mirrorMaker.start(
    context,
    'org.apache.kafka.connect.mirror.MirrorMaker',
    await scratchFile('mm2.properties', properties),
    '--clusters',
    'kafka',
  );
  const copied = async () => Number((await admin.fetchTopicOffsets(topic))[0]?.high);
  const committed = async () =>
    Number((await admin.fetchOffsets({ groupId: 'billing' }))[0]?.partitions[0]?.offset);
  await expect.poll(copied, patiently).toBe(400);
  // A lagging group may repeat records, but must not skip any.
  await expect.poll(committed, patiently).toBeLessThanOrEqual(200);

  await send(500);
  await commit(1_000n);
  await expect.poll(committed, patiently).toBe(900);
  expect(await copied()).toBe(900);
  const resources = [
    { type: kafkajs.ConfigResourceTypes.TOPIC, name: topic, configNames: ['retention.ms'] },
  ];
  const described = await admin.describeConfigs({ resources, includeSynonyms: false });
  expect(described.resources[0]?.configEntries[0]?.configValue).toBe('-1');
  await admin.disconnect();
});

it('kafka-reassign-partitions sets a throttle, moves a replica and clears the throttle', async () => {
  const java = await Java.install();
  await client.admin.createTopic({ name: 'moved', assignment: [[1, 2]] });
  const plan = await scratchFile(
    'plan.json',
    JSON.stringify({
      version: 1,
      partitions: [{ topic: 'moved', partition: 0, replicas: [1, 3] }],
    }),
  );
  const reassign = (...args: string[]) =>
    java.run(
      'org.apache.kafka.tools.reassign.ReassignPartitionsCommand',
      '--bootstrap-server',
      cluster.brokers.join(','),
      '--reassignment-json-file',
      plan,
      ...args,
    );
  const rate = async () =>
    (await client.admin.describeBroker(1)).settings.find(({ name }) => name === leaderRateSetting)
      ?.value;
  await reassign('--execute', '--throttle', '5000000');
  await expect.poll(rate).toBe('5000000');
  await expect.poll(() => client.admin.listReassignments()).toEqual([]);
  expect(await reassign('--verify')).toContain('moved-0 is completed');
  await expect.poll(rate).toBeUndefined();
});

it('kafka-configs sets a default that topics inherit, and lists brokers and groups', async () => {
  const java = await Java.install();
  const configs = (line: string) =>
    java.run(
      'org.apache.kafka.tools.ConfigCommand',
      '--bootstrap-server',
      cluster.brokers.join(),
      ...line.split(' '),
    );
  await client.admin.createTopic({ name: 'heir' });
  await configs('--alter --entity-type brokers --entity-default --add-config log.roll.ms=3600000');
  expect(await configs('--describe --topic heir --all')).toContain(
    'segment.ms=3600000 sensitive=false synonyms={DYNAMIC_DEFAULT_BROKER_CONFIG:log.roll.ms=3600000,',
  );
  const broker = await configs('--describe --broker 1 --all');
  expect(broker).toContain(`advertised.listeners=PLAINTEXT://${cluster.brokers[0]} `);
  expect(broker).toContain('auto.create.topics.enable=false ');
  await configs('--alter --group mail --add-config errors.deadletterqueue.topic.name=heir');
  expect(await configs('--describe --entity-type groups')).toContain('topic.name=heir ');
});

it('kafka-metadata-quorum describes the controllers', async () => {
  const java = await Java.install();
  const describe = (option: string) =>
    java.run(
      'org.apache.kafka.tools.MetadataQuorumCommand',
      '--bootstrap-server',
      cluster.brokers.join(),
      'describe',
      option,
    );
  expect(await describe('--status')).toMatch(/LeaderId: +[123]\n.*CONTROLLER:\/\/127.0.0.1:/s);
  expect((await describe('--replication')).match(/Leader|Follower/g)).toEqual([
    'Leader',
    'Follower',
    'Follower',
  ]);
});
