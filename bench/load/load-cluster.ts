/**
 * A three-node cluster with producer and consumer processes. Each round gets a new topic, whose
 * replicas are verified afterwards.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { until } from '../../broker/testing/cluster-view.ts';
import { type Client, connect, type TopicSpec } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { BenchContext } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { cpuSecondsOf } from '../harness/machine.ts';
import { finishWriteback, HeldMemory, waitForDeletion } from '../harness/page-cache.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import type { LoadRequest, LoadResponse, LoadTopic, ProduceRequest } from './requests.ts';
import { checkTally, type Tally } from './values.ts';

const replicationTimeoutMs = 10_000;
const none = { tally: { records: 0, sum: 0 } };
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

export class LoadCluster implements AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  /** The producer and consumer are separate processes so that they can run at the same time. */
  readonly producer: Worker<LoadRequest, LoadResponse>;
  readonly consumer: Worker<LoadRequest, LoadResponse>;
  readonly #invalid: (reason: string) => void;
  #topics = 0;

  private constructor(cluster: ProcessCluster, client: Client, invalid: (reason: string) => void) {
    this.cluster = cluster;
    this.client = client;
    this.#invalid = invalid;
    this.producer = startLoadClient();
    this.consumer = startLoadClient();
  }

  static async start(
    directory: string,
    invalid: (reason: string) => void,
    settings: Readonly<Record<string, string>> = {},
  ): Promise<LoadCluster> {
    const cluster = await ProcessCluster.start({ nodes: 3, directory, settings });
    return new LoadCluster(cluster, await connect({ brokers: cluster.brokers }), invalid);
  }

  /**
   * Warms up the nodes on a topic that is never deleted. Without one, V8 would discard its
   * optimized code whenever a round's only topic is deleted.
   */
  async warmUp({ bytes, batchBytes }: WarmUpLoad): Promise<void> {
    const shape = { partitions: 3, flush: 'os', valueBytes: 1024 } as const;
    const { topic } = await this.#createTopic('resident', shape);
    await this.#send({
      ...topic,
      kind: 'produce',
      form: 'batch',
      count: Math.floor(bytes / topic.valueBytes),
      inFlight: 16 * 1024 * 1024,
      acks: 'all',
      isKeyed: true,
      batchBytes,
    });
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
    request: ProduceRequest,
    warmUp = 0,
    prepared?: () => Promise<void>,
  ): Promise<Figures> {
    const before =
      warmUp === 0 ? none : await this.#send({ ...request, count: warmUp, isSaturated: false });
    await prepared?.();
    const nodesBefore = cpuSecondsOfAll(this.cluster.nodes);
    const response = await this.#send(request);
    const nodesCpu = cpuSecondsOfAll(this.cluster.nodes) - nodesBefore;
    const { records, sum } = response.tally;
    await this.verify(request, {
      records: before.tally.records + records,
      sum: before.tally.sum + sum,
    });
    return {
      ...transferFigures(response, request.valueBytes, nodesCpu),
      ...(response.latency && { p99_ms: response.latency.p99 }),
    };
  }

  /** Measures writing `count` records with `sendBatch`, and then reading them in a group. */
  produceAndConsume(topic: LoadTopic, count: number, inFlight: number): Promise<Figures> {
    const load = { count, inFlight, form: 'batch', acks: 'all', isKeyed: false } as const;
    return measureWriteAndRead(this.cluster.nodes, topic.valueBytes, {
      write: () => this.#send({ ...topic, ...load, kind: 'produce' }),
      read: () => this.consumer.call({ ...topic, kind: 'consume', group: randomUUID(), count }),
    });
  }

  /** Reads every replica and compares what it holds with what was acknowledged. */
  async verify(topic: LoadTopic, expected: Tally): Promise<void> {
    for (const { id } of this.cluster.nodes) {
      const tally = await this.#readTally(topic, id, expected.records);
      if (tally.records !== expected.records)
        this.#reportErrors(topic, [
          `node ${id} holds ${tally.records} records of ${expected.records}`,
        ]);
      else if (tally.sum !== expected.sum)
        this.#reportErrors(topic, [
          `the records on node ${id} do not match the checksum of those sent`,
        ]);
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.producer.close(), this.consumer.close()]);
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
    return { topic: { brokers: this.cluster.brokers, topic: name, valueBytes }, topicId };
  }

  async #send(request: ProduceRequest): Promise<LoadResponse> {
    const response = await this.producer.call(request);
    this.#reportErrors(request, response.errors);
    const { records } = response.tally;
    if (records !== request.count)
      this.#reportErrors(request, [`${records} of ${request.count} records acknowledged`]);
    return response;
  }

  /** Retries while records are missing: below acks=all, the high watermark may lag the acks. */
  async #readTally(place: LoadTopic, node: number, records: number): Promise<Tally> {
    const deadline = performance.now() + replicationTimeoutMs;
    for (;;) {
      const { tally, errors } = await this.consumer.call({ ...place, kind: 'verify', node });
      this.#reportErrors(place, errors);
      if (tally.records >= records || performance.now() > deadline) return tally;
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  }

  #reportErrors({ topic }: LoadTopic, errors: readonly string[]): void {
    for (const error of errors) this.#invalid(`${topic}: ${error}`);
  }
}

/** Returns each node's directory of partition logs. */
export function logFolders({ nodes }: ProcessCluster): string[] {
  return nodes.map(({ data }) => join(data, 'logs'));
}

type Transfer = Pick<LoadResponse, 'tally' | 'seconds' | 'cpuSeconds' | 'measured'>;

/** Returns the throughput and CPU cost of a transfer, with `prefix` before each figure's name. */
function transferFigures(
  transfer: Transfer,
  valueBytes: number,
  nodesCpu: number,
  prefix = '',
): Figures {
  const { tally, seconds, cpuSeconds, measured = tally.records } = transfer;
  const gigabytes = (tally.records * valueBytes) / 1e9;
  return {
    [`${prefix}MB_per_s`]: (measured * valueBytes) / 1e6 / seconds,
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

export function startLoadClient(): Worker<LoadRequest, LoadResponse> {
  return startWorker(new URL('./load-worker.ts', import.meta.url));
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
