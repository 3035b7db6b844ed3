/**
 * A three-node cluster with producer and consumer processes. Each round gets a new topic, whose
 * replicas are verified afterwards.
 */
import { join } from 'node:path';
import { until } from '../../broker/testing/cluster-view.ts';
import {
  ProcessCluster,
  type ProcessClusterOptions,
} from '../../broker/testing/process-cluster.ts';
import { addTallies, type Tally, tallyMismatch } from '../../client/cli/load/records.ts';
import type { WriteResult } from '../../client/cli/load/write-load.ts';
import { type Client, connect, type TopicSpec } from '../../client/index.ts';
import type { BenchContext } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { cpuSecondsOf } from '../harness/machine.ts';
import { finishWriteback, HeldMemory, waitForDeletion } from '../harness/page-cache.ts';
import { LoadClient, type LoadTopic, type ProduceLoad } from './load-client.ts';

/** The load that warms up a cluster or bare pipeline before its first round. */
interface WarmUpLoad {
  readonly bytes: number;
  readonly batchBytes: number;
}

/**
 * Uses small batches because the JIT optimizes by call count, and large batches run the per-batch
 * code only a few hundred times a second.
 */
export function warmUpLoad({ isQuick, scale }: BenchContext): WarmUpLoad {
  return { bytes: (isQuick ? 100e6 : 400e6) * scale, batchBytes: 4 * 1024 };
}

export interface TopicShape {
  readonly partitions: number;
  readonly flush: 'os' | 'ack';
  readonly valueBytes: number;
  /** Page cache to warm per node before the round. See `warmMemory`. */
  readonly warmBytes?: number;
}

interface LoadClusterOptions
  extends Pick<ProcessClusterOptions, 'settings' | 'environment' | 'onMessage'> {
  /** Node's options for the producer and the consumer. Defaults to `workerFlags`. */
  readonly clientFlags?: readonly string[];
}

export class LoadCluster implements AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly producer: LoadClient;
  readonly consumer: LoadClient;
  readonly #invalid: (reason: string) => void;
  #topics = 0;

  private constructor(
    cluster: ProcessCluster,
    client: Client,
    invalid: (reason: string) => void,
    clientFlags: readonly string[] | undefined,
  ) {
    this.cluster = cluster;
    this.client = client;
    this.#invalid = invalid;
    this.producer = new LoadClient(cluster.brokers, clientFlags);
    this.consumer = new LoadClient(cluster.brokers, clientFlags);
  }

  static async start(
    directory: string,
    invalid: (reason: string) => void,
    { clientFlags, ...options }: LoadClusterOptions = {},
  ): Promise<LoadCluster> {
    const cluster = await ProcessCluster.start({ nodes: 3, directory, ...options });
    return new LoadCluster(
      cluster,
      await connect({ brokers: cluster.brokers }),
      invalid,
      clientFlags,
    );
  }

  /**
   * Warms up the nodes on a topic that is never deleted. Without one, V8 would discard its
   * optimized code whenever a round's only topic is deleted.
   */
  async warmUp({ bytes, batchBytes }: WarmUpLoad): Promise<void> {
    const shape = { partitions: 3, flush: 'os', valueBytes: 1024 } as const;
    const { topic } = await this.#createTopic('resident', shape);
    const count = Math.floor(bytes / topic.valueBytes);
    const inFlightBytes = 16 * 1024 * 1024;
    await this.producer.produce(topic, { count, inFlightBytes, isKeyed: true, batchBytes });
  }

  /** Calls `run` with a new topic that has three in-sync replicas, then deletes the topic. */
  async withTopic<Result>(
    shape: TopicShape,
    run: (topic: LoadTopic) => Promise<Result>,
  ): Promise<Result> {
    const { warmBytes = 0 } = shape;
    await using held =
      warmBytes > 0 ? await HeldMemory.take(this.cluster.directory, 3 * warmBytes) : undefined;
    const { topic, topicId } = await this.#createTopic(`load-${this.#topics++}`, shape);
    await held?.release();
    const result = await run(topic);
    await this.client.admin.deleteTopic(topic.topic);
    await waitForDeletion(logFolders(this.cluster), topicId);
    return result;
  }

  /**
   * Measures a produce run and verifies every replica. First sends `warmUp` unmeasured records to
   * open the partitions and let batch sizes stabilize, then awaits `prepared`.
   */
  async produce(
    topic: LoadTopic,
    load: ProduceLoad,
    warmUp: number,
    prepared?: () => Promise<void>,
  ): Promise<{ readonly figures: Figures; readonly written: WriteResult }> {
    const before = await this.producer.produce(topic, { ...load, count: warmUp });
    await prepared?.();
    const nodesBefore = cpuSecondsOfAll(this.cluster.nodes);
    const written = await this.producer.produce(topic, load);
    const nodesCpu = cpuSecondsOfAll(this.cluster.nodes) - nodesBefore;
    await this.verify(topic, addTallies([before.tally, written.tally]));
    return { figures: transferFigures(written, topic.valueBytes, nodesCpu), written };
  }

  /** Measures writing `count` records with `sendBatch`, and then reading them in a group. */
  produceAndConsume(topic: LoadTopic, count: number, inFlightBytes: number): Promise<Figures> {
    return measureWriteAndRead(this.cluster.nodes, topic.valueBytes, {
      write: () => this.producer.produce(topic, { count, inFlightBytes }),
      read: () => this.consumer.consume(topic, count),
    });
  }

  /** Reads every replica and compares what it holds with what was acknowledged. */
  async verify(topic: LoadTopic, expected: Tally): Promise<void> {
    for (const { id } of this.cluster.nodes) {
      const { tally } = await this.consumer.readReplicas(topic, expected.records, id);
      const mismatch = tallyMismatch(expected, tally);
      if (mismatch !== undefined) this.#invalid(`${topic.topic} on node ${id}: ${mismatch}`);
    }
  }

  async close(): Promise<void> {
    for (const client of [this.producer, this.consumer]) await client[Symbol.asyncDispose]();
    await this.client.close();
    await this.cluster.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #createTopic(
    name: string,
    { partitions, flush, valueBytes }: TopicShape,
  ): Promise<{ readonly topic: LoadTopic; readonly topicId: string }> {
    const spec = { name, partitions, config: { flush } };
    const { topicId } = await createReplicatedTopic(this.client, spec);
    return { topic: { topic: name, partitions, valueBytes }, topicId };
  }
}

/** Returns each node's directory of partition logs. */
export function logFolders({ nodes }: ProcessCluster): string[] {
  return nodes.map(({ data }) => join(data, 'logs'));
}

type Transfer = Pick<WriteResult, 'tally' | 'seconds' | 'cpuSeconds'>;

/** Returns the throughput and CPU cost of a transfer, with `prefix` before each figure's name. */
function transferFigures(
  transfer: Transfer,
  valueBytes: number,
  nodesCpu: number,
  prefix = '',
): Figures {
  const { tally, seconds, cpuSeconds } = transfer;
  const gigabytes = (tally.records * valueBytes) / 1e9;
  return {
    [`${prefix}MB_per_s`]: (gigabytes * 1e3) / seconds,
    [`${prefix}cpu_s_per_GB_nodes`]: nodesCpu / gigabytes,
    [`${prefix}cpu_s_per_GB_client`]: cpuSeconds / gigabytes,
  };
}

/**
 * Measures a write and then a read from the page cache, for any system and client. Throws if their
 * records differ. In between, an unmeasured read warms up the read path while writeback finishes.
 */
export async function measureWriteAndRead(
  nodes: ReadonlyArray<{ readonly pid: number }>,
  valueBytes: number,
  client: { write(): Promise<Transfer>; read(): Promise<Transfer> },
): Promise<Figures> {
  const cpuAtStart = cpuSecondsOfAll(nodes);
  const written = await client.write();
  const cpuAfterWrite = cpuSecondsOfAll(nodes);
  await Promise.all([finishWriteback(), client.read()]);
  const cpuBeforeRead = cpuSecondsOfAll(nodes);
  const read = await client.read();
  checkTally(written.tally, read.tally);
  return {
    ...transferFigures(written, valueBytes, cpuAfterWrite - cpuAtStart, 'produce_'),
    ...transferFigures(read, valueBytes, cpuSecondsOfAll(nodes) - cpuBeforeRead, 'consume_'),
  };
}

/** Throws unless the records read are exactly those written. */
export function checkTally(written: Tally, read: Tally): void {
  const mismatch = tallyMismatch(written, read);
  if (mismatch !== undefined) throw new Error(mismatch);
}

/** CPU seconds of several processes since their start. */
export function cpuSecondsOfAll(processes: Iterable<{ readonly pid: number }>): number {
  let seconds = 0;
  for (const { pid } of processes) seconds += cpuSecondsOf(pid);
  return seconds;
}

const readyTimeoutMs = 120_000;

/**
 * Creates a topic with three replicas and waits until every partition has a leader and a full ISR.
 */
export async function createReplicatedTopic(
  { admin }: Client,
  spec: Omit<TopicSpec, 'replicationFactor'>,
): Promise<{ readonly topicId: string }> {
  const made = await admin.createTopic({ ...spec, replicationFactor: 3 });
  await until(
    () => admin.describeTopic(spec.name, { timeoutMs: 10_000 }),
    ({ partitions }) =>
      partitions.every(({ leader, isr }) => leader !== undefined && isr.length === 3),
    'every partition has a leader and three in-sync replicas',
    readyTimeoutMs,
  );
  return made;
}
