import { type Client, connect } from '../../../client/index.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { ProcessNode } from '../../../tools/testing/process-node.ts';
import { writeCoordinatorState } from './coordinator-state.ts';

/** What the node acknowledged, and so what its directory must contain. */
export interface NodeExpectation {
  readonly clusterId: string;
  readonly storageId: string;
  readonly featureLevel: number;
  readonly topics: Readonly<Record<string, Readonly<Record<string, string>>>>;
  readonly records: readonly { readonly offset: number; readonly value: string }[];
  readonly committed: number;
  /** The log end offset of partition 0. */
  readonly end: number;
}

export const topic = 'golden';
export const wideTopic = 'golden-many';
export const manyPartitions = 48;
const recordCount = 60;

/** A node with this directory, on free ports. With a `controller`, it is a broker in that cluster. */
export async function createNode(
  directory: string,
  controller?: ProcessNode,
  program?: string,
): Promise<ProcessNode> {
  const [listen, peer, http] = await freePorts(3);
  const id = controller === undefined ? 1 : 2;
  return new ProcessNode({
    id,
    settings: new Map([
      ['node-id', String(id)],
      ['roles', controller === undefined ? 'broker,controller' : 'broker'],
      ['data', directory],
      ['quorum', `1@${controller?.peer ?? `127.0.0.1:${peer}`}`],
      ['listen', `127.0.0.1:${listen}`],
      ['peer-listen', `127.0.0.1:${peer}`],
      ['http-listen', `127.0.0.1:${http}`],
      ['disk-reserve-bytes', '0'],
    ]),
    logPath: `${directory}.log`,
    ...(program === undefined ? {} : { program }),
  });
}

/** Populates the directory, then kills the node so that opening it requires recovery. */
export async function writeNode(directory: string): Promise<NodeExpectation> {
  const node = await createNode(directory);
  node.start();
  try {
    await node.ready();
    return await fill(node);
  } finally {
    await node.kill('SIGKILL');
  }
}

async function fill(node: ProcessNode): Promise<NodeExpectation> {
  const config = { 'retention.ms': '-1', 'segment.bytes': '1048576' } as const;
  const client = await connect({ brokers: [node.grpc] });
  try {
    const singleReplica = {
      partitions: 1,
      replicationFactor: 1,
      config: { 'min.insync.replicas': '1' },
    } as const;
    await client.admin.createTopic({ ...singleReplica, name: topic });
    await client.admin.createTopic({ ...singleReplica, name: 'deleted' });
    await client.admin.alterTopic(topic, config);
    await client.admin.addPartitions(topic, 2);
    await client.admin.deleteTopic('deleted');
    const records: { offset: number; value: string }[] = [];
    for (const compression of ['none', 'gzip'] as const) {
      const producer = client.producer({ acks: 'all', compression });
      for (let count = 0; count < recordCount / 2; count++) {
        const value = `${compression} ${count} ${'v'.repeat(count * 3)}`;
        const { offset } = await producer.send({ topic, partition: 0, key: `key ${count}`, value });
        records.push({ offset: Number(offset), value });
      }
      await producer.close();
    }
    await writeMany(client);
    const consumer = client.consumer({ group: 'golden-group', topics: [topic], from: 'earliest' });
    let committed = 0;
    for await (const record of consumer) {
      if (record.partition !== 0 || Number(record.offset) < 9) continue;
      await consumer.commit(record);
      committed = Number(record.offset) + 1;
      break;
    }
    await consumer.close();
    const { clusterId, voters, featureLevel } = await client.admin.describeCluster();
    const storageId = voters[0]?.storageId ?? '';
    const topics = { [topic]: { ...singleReplica.config, ...config } };
    await writeCoordinatorState(client, node.grpc);
    await node.kill('SIGKILL');
    return { clusterId, storageId, featureLevel, topics, records, committed, end: records.length };
  } finally {
    await client.close();
  }
}

/** Writes to many logs at once, so that the flush goes through the journal. */
async function writeMany(client: Client): Promise<void> {
  const spec = { partitions: manyPartitions, replicationFactor: 1 };
  await client.admin.createTopic({
    ...spec,
    name: wideTopic,
    config: { 'retention.ms': '-1', 'min.insync.replicas': '1' },
  });
  const producer = client.producer({ acks: 'all' });
  const partitions = Array.from({ length: manyPartitions }, (_, partition) => partition);
  await Promise.all(
    partitions.map((partition) =>
      producer.send({ topic: wideTopic, partition, value: `many ${partition}` }),
    ),
  );
  await producer.close();
}
