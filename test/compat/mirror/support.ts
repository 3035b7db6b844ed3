/** What the tests of a mirror from Apache Kafka share. */
import { type ChildProcess, spawn } from 'node:child_process';
import kafkajs from 'kafkajs';
import { expect, onTestFinished } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';

export const patiently = { timeout: 180_000, interval: 500 };

export interface MirrorProcess {
  readonly child: ChildProcess;
  output: string;
}

/** Starts `highwater mirror run` with these space-separated arguments. */
export function startMirror(
  line: string,
  brokers: string,
  environment: Readonly<Record<string, string>> = {},
): MirrorProcess {
  const program = packagePath('dist/tools/cli/highwater.cjs');
  const args = [program, 'mirror', 'run', '-b', brokers, ...line.split(' ')];
  const child = spawn(process.execPath, args, { env: { ...process.env, ...environment } });
  const mirror = { child, output: '' };
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => {
      mirror.output += chunk.toString();
    });
  onTestFinished(() => void child.kill('SIGKILL'));
  return mirror;
}

/** Connects an administrator and a producer, once Kafka has started. */
export async function connectKafka(address: string) {
  const kafka = new kafkajs.Kafka({
    brokers: [address],
    logLevel: kafkajs.logLevel.NOTHING,
    connectionTimeout: 30_000,
  });
  const createPartitioner = kafkajs.Partitioners.DefaultPartitioner;
  const [admin, producer] = [
    kafka.admin(),
    kafka.producer({ idempotent: true, createPartitioner }),
  ];
  onTestFinished(async () => void (await Promise.all([admin.disconnect(), producer.disconnect()])));
  const countBrokers = async (): Promise<number> => {
    await admin.connect();
    return (await admin.describeCluster()).brokers.length;
  };
  await expect.poll(countBrokers, patiently).toBe(1);
  await producer.connect();
  const createTopic = async (topic: string, numPartitions = 1, config: object = {}) => {
    const configEntries = Object.entries(config).map(([name, value]) => ({
      name,
      value: String(value),
    }));
    const topics = [{ topic, numPartitions, configEntries }];
    await admin.createTopics({ topics, waitForLeaders: false });
    await expect.poll(() => admin.fetchTopicOffsets(topic), patiently).toHaveLength(numPartitions);
  };
  return { admin, producer, createTopic };
}
