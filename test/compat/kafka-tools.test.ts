/** Runs Apache Kafka's own programs against Highwater, as the documentation describes. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import kafkajs from 'kafkajs';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { readReplica } from '../../broker/testing/cluster-view.ts';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { type Client, connect } from '../../client/index.ts';
import { leaderRateSetting } from '../../proto/model/broker-settings.ts';
import { maxInt64 } from '../../proto/model/setting.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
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

it('MirrorMaker 2 copies records, settings and group offsets from Apache Kafka', async (context) => {
  const java = await Java.install();
  await using source = await startKafka(context, java, cluster.directory);
  const kafka = new kafkajs.Kafka({
    brokers: [source.address],
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { retries: 120, maxRetryTime: 1_000 },
  });
  const [admin, producer] = [kafka.admin(), kafka.producer()];
  const topic = 'orders';
  const values = Array.from({ length: 1000 }, (_, index) => `order ${index}`);
  const send = (from: number, to: number) =>
    producer.send({ topic, messages: values.slice(from, to).map((value) => ({ value })) });
  await admin.connect();
  await admin.createTopics({
    waitForLeaders: false,
    topics: [
      {
        topic,
        configEntries: [
          { name: 'retention.ms', value: maxInt64 },
          { name: 'compression.type', value: 'lz4' },
        ],
      },
    ],
  });
  await expect.poll(() => admin.fetchTopicOffsets(topic), patiently).toHaveLength(1);
  await producer.connect();
  await send(0, 500);
  // The copy starts at offset 0, so offsets differ by 100 between the clusters.
  await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '100' }] });
  const commit = (offset: string) =>
    admin.setOffsets({ groupId: 'billing', topic, partitions: [{ partition: 0, offset }] });
  await commit('300');

  const example = await readFile(packagePath('docs/examples/kafka/mm2.properties'), 'utf8');
  const properties = example
    .replace('kafka-1:9092', source.address)
    .replace('highwater-1:9092', cluster.brokers.join(','));
  await using _mirror = java.start(
    context,
    'org.apache.kafka.connect.mirror.MirrorMaker',
    await scratchFile('mm2.properties', properties),
    '--clusters',
    'highwater',
  );
  const copied = async () =>
    (await readReplica(client, { topic, partition: 0 })).map(({ value }) => String(value));
  const committed = async () =>
    (await client.groups.describe('billing')).partitions[0]?.committedOffset;
  await expect.poll(copied, patiently).toEqual(values.slice(100, 500));
  // A lagging group may repeat records, but must not skip any.
  await expect.poll(committed, patiently).toBeLessThanOrEqual(200n);

  await send(500, 1000);
  await commit('1000');
  await Promise.all([producer.disconnect(), admin.disconnect()]);
  await expect.poll(committed, patiently).toBe(900n);
  expect(await copied()).toEqual(values.slice(100));
  expect((await client.admin.describeTopic(topic)).settings).toContainEqual(
    expect.objectContaining({ name: 'retention.ms', value: maxInt64 }),
  );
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
      'kafka.admin.ConfigCommand',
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
