/**
 * A process cluster with conveniences for lessons: a default topic, leader lookup, faults, recorded
 * writes, and clients that can reach all nodes or only some.
 */

import { openClient } from '../../../../client/client.ts';
import {
  type Acks,
  type Client,
  connect,
  type Producer,
  type ProducerOptions,
  type Receipt,
} from '../../../../client/index.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { TopicPartition } from '../../../../proto/model/ids.ts';
import type { TopicConfig } from '../../../../proto/model/settings/topic-config.ts';
import { GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';
import { partitionInfo, readReplica, until, waitForLeader } from '../../../testing/cluster-view.ts';
import type { FoundRecord } from '../../../testing/history.ts';
import type { ProcessCluster } from '../../../testing/process-cluster.ts';
import type { ProcessNode } from '../../../testing/process-node.ts';
import { SteadyWriter, type SteadyWriterOptions } from '../../../testing/steady-writer.ts';
import type { ClusterRecorder } from '../../recorder/cluster-recorder.ts';
import type { Recording } from '../../recorder/recording.ts';
import { Faults } from './faults.ts';

/** Nothing listens here, so connections fail immediately. */
const unreachableAddress = '127.0.0.1:1';
const requestTimeoutMs = 1_000;
/** The latency plot shows the slowest of the sends that were due within this time. */
const latencyWindowMs = 20;

export class LessonCluster {
  readonly processes: ProcessCluster;
  readonly client: Client;
  readonly recorder: ClusterRecorder;
  readonly faults: Faults;
  readonly target: TopicPartition = { topic: 'orders', partition: 0 };
  readonly #clients: Client[] = [];
  readonly #producers: Producer[] = [];
  readonly #writers: SteadyWriter[] = [];
  readonly #recording: Recording;
  #isClosed = false;

  private constructor(
    processes: ProcessCluster,
    client: Client,
    recorder: ClusterRecorder,
    recording: Recording,
  ) {
    this.processes = processes;
    this.client = client;
    this.recorder = recorder;
    this.faults = new Faults(processes, recorder);
    this.#recording = recording;
  }

  static async open(
    processes: ProcessCluster,
    recorder: ClusterRecorder,
    recording: Recording,
  ): Promise<LessonCluster> {
    return new LessonCluster(
      processes,
      await connect({ brokers: processes.brokers, logger: false }),
      recorder,
      recording,
    );
  }

  node(id: number): ProcessNode {
    return this.processes.node(id);
  }

  get brokers(): readonly ProcessNode[] {
    const { nodes, brokers } = this.processes;
    return nodes.slice(0, brokers.length);
  }

  /** The IDs of all other brokers. */
  othersThan(id: number): number[] {
    return this.brokers.map((node) => node.id).filter((other) => other !== id);
  }

  /** Creates the lesson's topic, by default with one partition and three replicas. */
  async createTopic(
    config: TopicConfig = {},
    shape: { readonly partitions?: number; readonly replicationFactor?: number } = {},
  ): Promise<void> {
    const { partitions = 1, replicationFactor = 3 } = shape;
    await this.client.admin.createTopic({
      name: this.target.topic,
      partitions,
      replicationFactor,
      config,
    });
  }

  /** Waits for a leader and an ISR of this size. */
  async leader(isrSize = 3): Promise<ProcessNode> {
    return this.node(await waitForLeader(this.client, this.target, isrSize));
  }

  async activeController(): Promise<number> {
    const { controller } = await until(
      () => this.client.admin.describeCluster({ timeoutMs: requestTimeoutMs }),
      (cluster) => cluster.controller !== undefined,
      'an active controller',
    );
    return controller ?? 0;
  }

  /** Opens a client that can reach only these nodes, as on one side of a network partition. */
  clientLimitedTo(...nodes: readonly ProcessNode[]): Promise<Client> {
    const brokers = nodes.map(({ grpc }) => grpc);
    return this.clientThrough(
      (address) => (brokers.includes(address) ? address : unreachableAddress),
      brokers,
    );
  }

  /** Opens a client whose connections are redirected by `route`. */
  async clientThrough(
    route: (address: string, purpose: string) => string,
    brokers: readonly string[] = this.processes.brokers,
  ): Promise<Client> {
    const real = new GrpcConnector({ clock: nodeClock });
    const connector = {
      connect: (address: string, purpose: string) => real.connect(route(address, purpose), purpose),
    };
    const client = await openClient(
      { clock: nodeClock, random: nodeRandom, connector },
      { brokers, connectTimeoutMs: 5_000 },
    );
    this.#clients.push(client);
    return client;
  }

  /** A producer that stays open until the lesson ends. */
  producer(options: ProducerOptions = {}, client = this.client): Producer {
    const producer = client.producer(options);
    this.#producers.push(producer);
    return producer;
  }

  /** Sends a record, and records its acknowledgement. The value must be unique in the partition. */
  async send(
    producer: Producer,
    record: TopicPartition & { readonly value: string },
    acks: Acks,
  ): Promise<Receipt> {
    const startMs = performance.now();
    const receipt = await producer.send(record, { acks });
    this.recorder.onAcknowledged(receipt, record.value, performance.now() - startMs);
    return receipt;
  }

  /** Starts a steady load, by default on the lesson's topic. With `series`, its latency is plotted. */
  writer({
    series,
    ...options
  }: Partial<SteadyWriterOptions> & { readonly series?: string }): SteadyWriter {
    const plotLatency = series === undefined ? undefined : this.#latencyPlot(series);
    const writer = new SteadyWriter(this.client, {
      topic: this.target.topic,
      ...options,
      onAcknowledged: (latencyMs, receipt, value) => {
        this.recorder.onAcknowledged(receipt, value, latencyMs);
        plotLatency?.(latencyMs);
        options.onAcknowledged?.(latencyMs, receipt, value);
      },
    });
    this.#writers.push(writer);
    return writer;
  }

  /** Waits until every replica knows that the partition's first record is committed. */
  async waitForFirstCommit({ topic, partition }: TopicPartition): Promise<void> {
    const name = `${topic}/${partition}`;
    await this.waitUntil(`the first record of ${name} to be committed`, () => {
      const states = this.recorder.find('replica', name).filter(({ watermark }) => watermark > 0);
      return new Set(states.map(({ node }) => node)).size === this.brokers.length;
    });
  }

  /** Waits for a condition on what has been recorded. Gives up if the lesson is cancelled. */
  async waitUntil(description: string, isDone: () => boolean): Promise<void> {
    const read = () =>
      this.#isClosed
        ? Promise.reject(new HighwaterError('CLOSED', 'the lesson has ended'))
        : Promise.resolve(isDone());
    await until(read, Boolean, description);
  }

  /** Reads the logs back to find the acknowledged records that are lost. Stop writing first. */
  audit(): Promise<void> {
    return this.recorder.audit(async (name) => {
      const [topic = '', partition] = name.split('/');
      const found = await this.#readLeader({ topic, partition: Number(partition) });
      return found.map(({ value }) => value.toString());
    });
  }

  /**
   * Reads a replica once it has caught up with the leader, so that a record that it lacks is lost
   * and not just late. Throws DEADLINE_EXCEEDED if it does not catch up. Stop writing first.
   */
  async readCaughtUp(target: TopicPartition, node: number): Promise<FoundRecord[]> {
    const { length } = await this.#readLeader(target);
    return until(
      () => readReplica(this.client, target, node),
      (found) => found.length >= length,
      `node ${node} to catch up with the leader`,
    );
  }

  /** Reads the leader's log, once all of it is committed. */
  async #readLeader(target: TopicPartition): Promise<FoundRecord[]> {
    const name = `${target.topic}/${target.partition}`;
    const { leader = 0 } = await until(
      () => partitionInfo(this.client, target),
      (info) => info.leader !== undefined,
      `a leader for ${name}`,
    );
    // Only the leader reports its own progress. A new client also has no session that could point
    // into a part of the log that was lost.
    await using reader = await this.clientLimitedTo(this.node(leader));
    // A record above the high watermark cannot be read yet, but it is not lost.
    await until(
      () => partitionInfo(reader, target),
      ({ progress }) =>
        progress.some((own) => own.nodeId === leader && own.highWatermark === own.logEndOffset),
      `every record of ${name} to be committed`,
    );
    return await readReplica(reader, target);
  }

  #latencyPlot(series: string): (latencyMs: number) => void {
    const addPoint = this.#recording.plot('Producer latency, by time of sending', 'ms');
    let windowStartMs = 0;
    let slowest: { readonly sentMs: number; readonly latencyMs: number } | undefined;
    return (latencyMs) => {
      const sentMs = Math.round(this.#recording.elapsedMs - latencyMs);
      if (slowest !== undefined && sentMs - windowStartMs < latencyWindowMs) {
        if (latencyMs > slowest.latencyMs) slowest = { sentMs, latencyMs };
        return;
      }
      if (slowest !== undefined) addPoint(series, slowest.latencyMs, slowest.sentMs);
      [slowest, windowStartMs] = [{ sentMs, latencyMs }, sentMs];
    };
  }

  /** Closes producers and clients without waiting for pending sends: the nodes are stopping too. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([
      ...this.#writers.map((writer) => writer.stop()),
      ...this.#producers.map((producer) => producer.close({ timeoutMs: 0 })),
      ...[this.client, ...this.#clients].map((client) => client.close()),
    ]);
  }
}
