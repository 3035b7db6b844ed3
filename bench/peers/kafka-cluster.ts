/** Runs a three-node Kafka cluster in combined KRaft mode from the published jars. */
import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Kafka, logLevel } from 'kafkajs';
import { freePorts } from '../../broker/testing/free-ports.ts';
import { kafkaJars } from './locations.ts';
import { PeerProcess } from './peer-process.ts';

const run = promisify(execFile);
const nodeIds = [1, 2, 3];
/** The default heap of `kafka-server-start.sh`. */
const brokerHeap = ['-Xmx1G', '-Xms1G'];
const readyTimeoutMs = 60_000;

export class KafkaCluster {
  readonly bootstrap: string;
  readonly nodes: readonly PeerProcess[];
  /** Holds the cluster's configuration, logs and data. */
  readonly directory: string;
  readonly #admin: ReturnType<Kafka['admin']>;

  private constructor(directory: string, bootstrap: string, nodes: readonly PeerProcess[]) {
    this.directory = directory;
    this.bootstrap = bootstrap;
    this.nodes = nodes;
    this.#admin = new Kafka({
      brokers: bootstrap.split(','),
      logLevel: logLevel.NOTHING,
    }).admin();
  }

  /** `settings` are extra `name=value` lines for every node's properties file. */
  static async start(directory: string, settings: readonly string[] = []): Promise<KafkaCluster> {
    const ports = await freePorts(nodeIds.length * 2);
    const port = (index: number): number => ports[index] ?? 0;
    const voters = nodeIds.map((id) => `${id}@127.0.0.1:${port(id * 2 - 1)}`).join(',');
    const clusterId = await storageTool('random-uuid');
    const nodes = await Promise.all(
      nodeIds.map(async (id) => {
        const configuration = join(directory, `kafka-${id}.properties`);
        const [broker, controller] = [port(id * 2 - 2), port(id * 2 - 1)];
        const lines = properties({ id, directory, voters, broker, controller });
        await writeFile(configuration, [...lines, ...settings, ''].join('\n'));
        await storageTool('format', '-t', clusterId, '-c', configuration);
        return new PeerProcess({
          command: 'java',
          argv: [...jvmFlags, ...brokerHeap, '-cp', kafkaClassPath, 'kafka.Kafka', configuration],
          logPath: join(directory, `kafka-${id}.log`),
          port: broker,
        });
      }),
    );
    const bootstrap = nodeIds.map((id) => `127.0.0.1:${port(id * 2 - 2)}`).join(',');
    const cluster = new KafkaCluster(directory, bootstrap, nodes);
    try {
      await Promise.all(nodes.map((node) => node.waitUntilListening()));
      await cluster.#admin.connect();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Creates a topic and waits for its leaders. `isFlushed` makes Kafka fsync every append. */
  async createTopic(topic: string, partitions: number, isFlushed: boolean): Promise<void> {
    const configEntries = isFlushed ? [{ name: 'flush.messages', value: '1' }] : [];
    await this.#admin.createTopics({
      waitForLeaders: false,
      topics: [{ topic, numPartitions: partitions, replicationFactor: 3, configEntries }],
    });
    // Poll, because a broker reports the topic as unknown until its metadata catches up.
    const deadline = Date.now() + readyTimeoutMs;
    while (!(await this.#hasLeaders(topic))) {
      if (Date.now() > deadline)
        throw new Error(`timed out waiting for Kafka to elect leaders for topic "${topic}"`);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  async deleteTopic(topic: string): Promise<void> {
    await this.#admin.deleteTopics({ topics: [topic] });
  }

  /** Returns the number of records below the topic's high watermarks. */
  async count(topic: string): Promise<number> {
    const offsets = await this.#admin.fetchTopicOffsets(topic);
    return offsets.reduce((sum, { high, low }) => sum + Number(high) - Number(low), 0);
  }

  /** The node that leads partition 0. */
  async leader(topic: string): Promise<PeerProcess> {
    const { topics } = await this.#admin.fetchTopicMetadata({ topics: [topic] });
    const node = this.nodes[(topics[0]?.partitions[0]?.leader ?? 0) - 1];
    if (node === undefined) throw new Error(`Kafka reports no leader for topic "${topic}"`);
    return node;
  }

  /** Waits until the cluster lists all three brokers. */
  async waitForAllBrokers(): Promise<void> {
    const deadline = Date.now() + readyTimeoutMs;
    for (;;) {
      const brokers = await this.#admin.describeCluster().then(
        (cluster) => cluster.brokers.length,
        () => 0,
      );
      if (brokers === nodeIds.length) return;
      if (Date.now() > deadline)
        throw new Error(`timed out with only ${brokers} of 3 Kafka brokers registered`);
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  }

  #hasLeaders(topic: string): Promise<boolean> {
    return this.#admin.fetchTopicMetadata({ topics: [topic] }).then(
      ({ topics }) => topics[0]?.partitions.every(({ leader }) => leader > 0) ?? false,
      () => false,
    );
  }

  async stop(): Promise<void> {
    await this.#admin.disconnect().catch(() => undefined);
    await Promise.all(this.nodes.map((node) => node.signal('SIGKILL')));
  }
}

/** Runs the equivalent of `kafka-storage.sh` and returns its output. */
async function storageTool(...argv: readonly string[]): Promise<string> {
  const tool = 'kafka.tools.StorageTool';
  const { stdout } = await run('java', [...jvmFlags, '-cp', kafkaClassPath, tool, ...argv]);
  return stdout.trim();
}

interface NodeProperties {
  readonly id: number;
  readonly directory: string;
  readonly voters: string;
  readonly broker: number;
  readonly controller: number;
}

/** Returns a node's properties. Settings that are not listed keep Kafka's defaults. */
function properties({ id, directory, voters, broker, controller }: NodeProperties): string[] {
  return [
    'process.roles=broker,controller',
    `node.id=${id}`,
    `controller.quorum.voters=${voters}`,
    `listeners=PLAINTEXT://127.0.0.1:${broker},CONTROLLER://127.0.0.1:${controller}`,
    `advertised.listeners=PLAINTEXT://127.0.0.1:${broker}`,
    'controller.listener.names=CONTROLLER',
    'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT',
    `log.dirs=${join(directory, `kafka-data-${id}`)}`,
    // The default one-minute delay would make Kafka write its next rounds to cold pages.
    'log.segment.delete.delay.ms=0',
    'min.insync.replicas=2',
    'offsets.topic.replication.factor=3',
    'auto.create.topics.enable=false',
  ];
}

export const kafkaClassPath = join(kafkaJars, '*');

/** JVM flags that `kafka-run-class.sh` sets by default. */
export const jvmFlags = [
  '-server',
  '-XX:+UseG1GC',
  '-XX:MaxGCPauseMillis=20',
  '-XX:InitiatingHeapOccupancyPercent=35',
  '-XX:+ExplicitGCInvokesConcurrent',
  '-Djava.awt.headless=true',
];
