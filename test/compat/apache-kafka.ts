import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { freePorts } from '../../broker/testing/free-ports.ts';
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

/** Starts a single Apache Kafka node with its files in `directory`. It may not be listening yet. */
export async function startKafka(
  context: TestContext,
  java: Java,
  directory: string,
): Promise<AsyncDisposable & { address: string }> {
  const [port, controllerPort] = await freePorts(2);
  const address = `127.0.0.1:${port}`;
  const settings = [
    'node.id=1',
    'process.roles=broker,controller',
    `listeners=PLAINTEXT://${address},CONTROLLER://127.0.0.1:${controllerPort}`,
    'controller.listener.names=CONTROLLER',
    `controller.quorum.voters=1@127.0.0.1:${controllerPort}`,
    `log.dirs=${join(directory, 'kafka')}`,
    ...singleNodeSettings,
  ];
  const file = join(directory, 'server.properties');
  await writeFile(file, settings.join('\n'));
  const clusterId = 'bWlncmF0aW9uLXNvdXJjZQ';
  await java.run('kafka.tools.StorageTool', 'format', '--cluster-id', clusterId, '--config', file);
  return { ...java.start(context, 'kafka.Kafka', file), address };
}
