import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { freePorts } from '../../tools/testing/free-ports.ts';
import type { Java } from './toolchains.ts';

/** Fits Kafka on one small node, and removes the delays that make its responses depend on timing. */
const singleNodeSettings = [
  'offsets.topic.replication.factor=1',
  'offsets.topic.num.partitions=1',
  'transaction.state.log.replication.factor=1',
  'transaction.state.log.min.isr=1',
  'transaction.state.log.num.partitions=1',
  'share.coordinator.state.topic.replication.factor=1',
  'share.coordinator.state.topic.min.isr=1',
  'share.coordinator.state.topic.num.partitions=1',
  'log.cleaner.dedupe.buffer.size=16777216',
  'auto.create.topics.enable=false',
  'group.initial.rebalance.delay.ms=0',
  'group.consumer.assignment.interval.ms=0',
  'group.share.assignment.interval.ms=0',
];

const clusterId = 'bWlncmF0aW9uLXNvdXJjZQ';

interface Access {
  /** Besides the plaintext one, such as `SECURE://127.0.0.1:9093`. */
  readonly listeners?: readonly string[];
  /** The password of each user, for SCRAM-SHA-512. */
  readonly users?: Readonly<Record<string, string>>;
}

/** Starts a single Apache Kafka node with its files in `directory`. It may not be listening yet. */
export async function startKafka(
  context: TestContext,
  java: Java,
  directory: string,
  extraSettings: readonly string[] = [],
  { listeners = [], users = {} }: Access = {},
): Promise<AsyncDisposable & { address: string; quorum: string }> {
  const [port, controllerPort] = await freePorts(2);
  const [address, quorum] = [`127.0.0.1:${port}`, `1@127.0.0.1:${controllerPort}`];
  const usual = [`PLAINTEXT://${address}`, `CONTROLLER://127.0.0.1:${controllerPort}`];
  const settings = [
    'process.roles=broker,controller',
    `listeners=${[...usual, ...listeners].join()}`,
    `controller.quorum.voters=${quorum}`,
    ...extraSettings,
  ];
  const file = await format(java, directory, 1, settings, users);
  return { ...java.start(context, 'kafka.Kafka', file), address, quorum };
}

/** Prepares a second broker for the node with this quorum, and returns a function that starts it. */
export async function addKafkaBroker(
  context: TestContext,
  java: Java,
  directory: string,
  quorum: string,
  extraSettings: readonly string[],
): Promise<() => AsyncDisposable> {
  const [port] = await freePorts(1);
  const file = await format(java, directory, 2, [
    'process.roles=broker',
    `listeners=PLAINTEXT://127.0.0.1:${port}`,
    `controller.quorum.voters=${quorum}`,
    ...extraSettings,
  ]);
  return () => java.start(context, 'kafka.Kafka', file);
}

/** Resolves to the node's settings file. */
async function format(
  java: Java,
  directory: string,
  node: number,
  own: readonly string[],
  users: Access['users'] = {},
): Promise<string> {
  const settings = [
    `node.id=${node}`,
    'controller.listener.names=CONTROLLER',
    `log.dirs=${join(directory, `kafka-${node}`)}`,
    ...singleNodeSettings,
    ...own,
  ];
  const file = join(directory, `server-${node}.properties`);
  await writeFile(file, settings.join('\n'));
  const scram = Object.entries(users).flatMap(([name, password]) => [
    '--add-scram',
    `SCRAM-SHA-512=[name=${name},password=${password}]`,
  ]);
  await java.run(
    'kafka.tools.StorageTool',
    'format',
    '--cluster-id',
    clusterId,
    '--config',
    file,
    ...scram,
  );
  return file;
}
