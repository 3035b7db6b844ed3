/** Third-party clients in situations that a plain produce and consume does not reach. */
import { connect as connectSocket } from 'node:net';
import kafkajs from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../client/index.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { readFinalLog } from '../faults/chaos/workloads/optional-workload.ts';
import { installPython, runCommand, skipWithout } from './toolchains.ts';

const patient = { timeout: 30_000 };
let cluster: ProcessCluster;
let client: Client;

beforeAll(async () => {
  cluster = await ProcessCluster.start({ nodes: 3, network: 'local' });
  client = await connect({ brokers: cluster.brokers });
});
afterAll(async () => {
  await client.close();
  await cluster.stop();
});

function createKafkajs(config: Partial<kafkajs.KafkaConfig> = {}): kafkajs.Kafka {
  return new kafkajs.Kafka({
    brokers: [...cluster.brokers],
    connectionTimeout: patient.timeout,
    logLevel: kafkajs.logLevel.NOTHING,
    ...config,
  });
}

async function connected<Peer extends Pick<kafkajs.Admin, 'connect' | 'disconnect'>>(
  peer: Peer,
): Promise<Peer> {
  onTestFinished(() => peer.disconnect());
  await peer.connect();
  return peer;
}

async function readValues(topic: string): Promise<string[]> {
  return (await readFinalLog(client, topic)).map((record) => record.text());
}

describe('librdkafka', () => {
  it('loses no records of the transaction that follows an aborted, unacknowledged batch', async (context) => {
    skipWithout(context, 'python3');
    const python = await installPython(packagePath('docs/examples/kafka/python/requirements.txt'));
    await client.admin.createTopic({ name: 'reused', assignment: [[1, 2, 3]] });
    const program = packagePath('test/compat/producers/abort-unacknowledged.py');
    await runCommand(python, [
      program,
      cluster.brokers.join(','),
      'reused',
      `${cluster.node(3).pid}`,
    ]);
    expect(await readValues('reused')).toEqual(['committed']);
  });
});

describe('kafkajs', () => {
  it('keeps producing idempotently after its topic was recreated', async () => {
    const topic = 'recreated';
    const producer = await connected(createKafkajs().producer({ idempotent: true }));
    for (const value of ['first', 'second', 'third']) {
      await client.admin.createTopic({ name: topic, partitions: 1 });
      await producer.send({ topic, messages: [{ value }] });
      expect(await readValues(topic)).toEqual([value]);
      await client.admin.deleteTopic(topic);
    }
  });

  it('deletes records directly after committing them', async () => {
    const topic = 'purged';
    await client.admin.createTopic({ name: topic, partitions: 1 });
    const producer = await connected(createKafkajs().producer({ transactionalId: topic }));
    const admin = await connected(createKafkajs().admin({ retry: { retries: 0 } }));
    await admin.fetchTopicOffsets(topic);
    for (let round = 0; round < 20; round++) {
      const transaction = await producer.transaction();
      await transaction.send({ topic, messages: [{ value: 'purged' }] });
      await transaction.commit();
      await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '-1' }] });
    }
    expect(await readValues(topic)).toEqual([]);
  });

  it('subscribes to every topic, and receives nothing from the internal ones', async () => {
    const topic = 'matched';
    await client.admin.createTopic({ name: topic, partitions: 1 });
    await client.groups.reset('other', { topic, to: 'earliest' });
    const consumer = await connected(
      createKafkajs().consumer({ groupId: 'all', maxWaitTimeInMs: 100 }),
    );
    const topics = new Set<string>();
    await consumer.subscribe({ topics: [/.*/], fromBeginning: true });
    await consumer.run({ eachMessage: async (message) => void topics.add(message.topic) });
    await client.producer().send({ topic, value: 'seen' });
    await expect.poll(() => topics, patient).toContain(topic);
    expect([...topics].filter((name) => name.startsWith('__'))).toEqual([]);
  });

  it('retries a write that reaches a deposed leader', async () => {
    const topic = 'deposed';
    await client.admin.createTopic({ name: topic, assignment: [[3, 1, 2]] });
    let reachable = 3;
    const producer = await connected(
      createKafkajs({
        socketFactory: ({ host, onConnect }) =>
          connectSocket(Number(cluster.brokers[reachable - 1]?.split(':')[1]), host, onConnect),
      }).producer({ idempotent: true, retry: { retries: 3 } }),
    );
    const sendTo = async (node: number) => {
      reachable = node;
      await producer.disconnect();
      await producer.connect();
      await producer.send({ topic, messages: [{ value: topic }] });
    };
    const leader = async () => (await client.admin.describeTopic(topic)).partitions[0]?.leader ?? 3;
    await sendTo(3);
    cluster.network.cutBoth(3, [1, 2]);
    onTestFinished(() => cluster.network.healAll());
    await expect.poll(leader, patient).not.toBe(3);
    await sendTo(await leader());
    await expect(sendTo(3)).rejects.toThrow('not the leader');
    await sendTo(await leader());
    expect(await readValues(topic)).toHaveLength(3);
  });
});

describe('franz-go', () => {
  it('sends concurrent requests of up to 80 MB', async (context) => {
    skipWithout(context, 'go');
    const topic = 'burst';
    await client.admin.createTopic({
      name: topic,
      assignment: Array.from({ length: 96 }, () => [1, 2]),
    });
    await runCommand(
      'go',
      ['run', packagePath('test/compat/producers/burst.go'), cluster.brokers[0] ?? '', topic],
      packagePath('docs/examples/kafka/go'),
    );
    expect(await readFinalLog(client, topic)).toHaveLength(24_000);
  });
});
