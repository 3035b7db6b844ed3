/** Three node processes, a fresh topic for each round, and the check of every replica of it. */
import { join } from 'node:path';
import { type Client, connect } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import { filesGone } from '../harness/removed-files.ts';
import { untilCalm } from '../harness/until-calm.ts';
import { HeldMemory, warmMemory } from '../harness/warm-memory.ts';
import type { Worker } from '../harness/worker.ts';
import { cpuSecondsOfAll, startLoadClient } from './load-client.ts';
import type { LoadAnswer, LoadRequest, LoadTopic, ProduceRequest } from './requests.ts';
import type { Tally } from './values.ts';
import { createWholeTopic } from './whole-topic.ts';

const settledWithinMs = 10_000;
/** Nothing was sent before. */
const none = { tally: { records: 0, sum: 0 } };
/** What goes through a cluster, or a bare pipeline, before its first round. */
export interface SettlingIn {
  readonly bytes: number;
  readonly batchBytes: number;
}

/**
 * In small batches: the compiler counts calls, and a second of large batches calls what is done for each of
 * them only a few hundred times. A node in use is long past that.
 */
export function settlingIn(isQuick: boolean): SettlingIn {
  return { bytes: isQuick ? 100e6 : 400e6, batchBytes: 4 * 1024 };
}

export interface TopicShape {
  readonly partitions: number;
  readonly flush: 'os' | 'ack';
  readonly valueBytes: number;
  /** So much memory is warm on each of the three nodes when the topic is there; see `warmMemory`. */
  readonly warmBytes?: number;
}

/** Speed and cost of one round of a client. */
export interface RoundResult {
  readonly recordsPerSecond: number;
  readonly megabytesPerSecond: number;
  readonly clientCpuPerGB: number;
  readonly nodesCpuPerGB: number;
  /** From send to acknowledgement; of a saturated writer only. */
  readonly latency: LoadAnswer['latency'];
}

export class LoadCluster implements AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  /** The process that produces; a second one consumes, so that both may run at once. */
  readonly producer: Worker<LoadRequest, LoadAnswer>;
  readonly consumer: Worker<LoadRequest, LoadAnswer>;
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
   * A topic that stays, as a cluster in use has it, after many small batches. Without one the engine of
   * each node throws compiled code away with the only topic of a round, and begins the next round anew.
   */
  async settleIn({ bytes, batchBytes }: SettlingIn): Promise<void> {
    const shape = { partitions: 3, flush: 'os', valueBytes: 1024 } as const;
    const { topic } = await this.#createTopic('resident', shape);
    await this.#acknowledged({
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

  /** Runs with a fresh topic of three replicas, all of them in sync; deletes it afterwards. */
  async withTopic<Result>(
    shape: TopicShape,
    run: (topic: LoadTopic) => Promise<Result>,
  ): Promise<Result> {
    const { warmBytes = 0 } = shape;
    await using held =
      warmBytes > 0 ? await HeldMemory.take(this.cluster.directory, 3 * warmBytes) : undefined;
    const { topic, topicId } = await this.#createTopic(`load-${this.#topics++}`, shape);
    await held?.letGo();
    const result = await run(topic);
    await this.client.admin.deleteTopic(topic.topic);
    await filesGone(logFolders(this.cluster), topicId);
    return result;
  }

  /**
   * Produces, measures, and checks what every replica then holds. The first `warmUp` records are part
   * of the check and not of the measure: they open what is opened once for each partition, and the
   * producer learns how large its batches become. `prepared` is awaited between the two.
   */
  async produce(
    request: ProduceRequest,
    warmUp = 0,
    prepared?: () => Promise<void>,
  ): Promise<RoundResult> {
    const before =
      warmUp === 0
        ? none
        : await this.#acknowledged({ ...request, count: warmUp, isSaturated: false });
    await prepared?.();
    const nodesBefore = cpuSecondsOfAll(this.cluster.nodes);
    const answer = await this.#acknowledged(request);
    const nodesCpu = cpuSecondsOfAll(this.cluster.nodes) - nodesBefore;
    const { records, sum } = answer.tally;
    await this.verify(request, {
      records: before.tally.records + records,
      sum: before.tally.sum + sum,
    });
    return roundResult(request, answer, nodesCpu);
  }

  /** Memory for so many bytes on each of the three nodes; see `warmMemory`. */
  warm(bytes: number): Promise<void> {
    return warmMemory(this.cluster.directory, 3 * bytes);
  }

  /** Nothing that was let go before makes the machine stand still; see `untilCalm`. */
  calm(): Promise<void> {
    return untilCalm(this.cluster.directory);
  }

  /** Reads every replica and compares what it holds with what was acknowledged. */
  async verify(topic: LoadTopic, expected: Tally): Promise<void> {
    for (const { id } of this.cluster.nodes) {
      const tally = await this.#tallyOf(topic, id, expected.records);
      if (tally.records !== expected.records)
        this.#tell(topic, [`node ${id} holds ${tally.records} records of ${expected.records}`]);
      else if (tally.sum !== expected.sum)
        this.#tell(topic, [`node ${id} holds other bytes than were sent`]);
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
    const { topicId } = await createWholeTopic(this.client, spec);
    return { topic: { brokers: this.cluster.brokers, topic: name, valueBytes }, topicId };
  }

  async #acknowledged(request: ProduceRequest): Promise<LoadAnswer> {
    const answer = await this.producer.ask(request);
    this.#tell(request, answer.faults);
    const { records } = answer.tally;
    if (records !== request.count)
      this.#tell(request, [`${records} of ${request.count} records acknowledged`]);
    return answer;
  }

  /** Read again for a while: what is acknowledged below `all` is readable once all have it. */
  async #tallyOf(place: LoadTopic, node: number, records: number): Promise<Tally> {
    const deadline = performance.now() + settledWithinMs;
    for (;;) {
      const { tally, faults } = await this.consumer.ask({ ...place, kind: 'verify', node });
      this.#tell(place, faults);
      if (tally.records >= records || performance.now() > deadline) return tally;
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  }

  #tell({ topic }: LoadTopic, faults: readonly string[]): void {
    for (const fault of faults) this.#invalid(`${topic}: ${fault}`);
  }
}

/** Where the nodes keep a folder for each log. */
export function logFolders({ nodes }: ProcessCluster): string[] {
  return nodes.map(({ data }) => join(data, 'logs'));
}

function roundResult(request: ProduceRequest, answer: LoadAnswer, nodesCpu: number): RoundResult {
  const gigabytes = (request.count * request.valueBytes) / 1e9;
  const recordsPerSecond = (answer.measured ?? request.count) / answer.seconds;
  return {
    recordsPerSecond,
    megabytesPerSecond: (recordsPerSecond * request.valueBytes) / 1e6,
    clientCpuPerGB: answer.cpuSeconds / gigabytes,
    nodesCpuPerGB: nodesCpu / gigabytes,
    latency: answer.latency,
  };
}
