/** The rounds of `compare`, which the driver runs in the same way against every system. */

import type { Figures } from '../../tools/bench/result.ts';
import type { ProcessClusterOptions } from '../../tools/testing/process-cluster.ts';
import { type BenchContext, checkTally, startHighwater } from '../bench.ts';
import { cpuSecondsOfAll } from '../harness/machine.ts';
import type { OwnClient } from '../harness/own-client.ts';
import { finishWriteback, leavingNoFiles } from '../harness/page-cache.ts';
import { HeapProbe, type MeasuredCluster, measureCosts } from '../harness/request-costs.ts';
import {
  type DriverOptions,
  type DriverResult,
  type DriverTopic,
  drive,
  driverValueBytes,
} from '../peers/driver.ts';

export type Flush = 'os' | 'ack';

interface SystemNode {
  readonly pid: number;
  readonly data: string;
  start(): void;
  ready(): Promise<void>;
  kill(signal: 'SIGKILL'): Promise<unknown>;
}

/** A timed load on a topic of its own. */
export interface Workload {
  readonly command: 'produce' | 'await' | 'deliver';
  readonly partitions: number;
  readonly options: DriverOptions;
  /** Defaults to `os`. */
  readonly flush?: Flush;
  /** Also times reading the records back, in figures that start with `read_`. */
  readonly measuresRead?: boolean;
}

interface Cluster extends MeasuredCluster {
  readonly brokers: readonly string[];
  readonly prefix?: DriverTopic['prefix'];
  /** In the order of their IDs, which start at 1. */
  readonly nodes: readonly SystemNode[];
}

/** Kafka's default. With its own, Highwater could drop a slow follower within a round, and write fewer copies. */
const lagSetting = 'replica.lag.time.max.ms=30000';
/** The topic settings for each flush mode. NATS is measured only at its default. */
const flushSettings = {
  highwater: { os: `flush=os,${lagSetting}`, ack: `flush=ack,${lagSetting}` },
  kafka: { os: '', ack: 'flush.messages=1' },
  nats: { os: '', ack: '' },
} as const;

export const partitionCount = 6;
const shareConsumers = 8;
const recordsPerTransaction = 10;
/** By default, franz-go refreshes metadata at most every 5 s. An earlier kill would measure that. */
const killAtSecond = 6;

/** Starts three Highwater nodes that report their heap statistics. */
export async function startSystem(
  context: BenchContext,
  options: Partial<ProcessClusterOptions> = {},
) {
  const probe = new HeapProbe();
  const local = await startHighwater(context, { ...options, ...probe.options });
  const system = new System('highwater', probe.attach(local.processes));
  await system.createResidentTopic();
  return { local, system, [Symbol.asyncDispose]: () => local[Symbol.asyncDispose]() };
}

export class System {
  readonly #kind: keyof typeof flushSettings;
  readonly #cluster: Cluster;
  #topics = 0;
  #queue: { topic: DriverTopic; written: DriverResult } | undefined;

  constructor(kind: keyof typeof flushSettings, cluster: Cluster) {
    this.#kind = kind;
    this.#cluster = cluster;
  }

  /** Writes `records` as fast as possible, and then reads them. A `batchBytes` of 0 is the client's default. */
  throughput(records: number, flush: Flush, batchBytes = 0): Promise<Figures> {
    const limit = { 'batch-bytes': batchBytes, 'fetch-bytes': batchBytes };
    return this.#withTopic(partitionCount, flush, async (topic) => {
      const written = await this.#transfer(() => drive('produce', topic, { records, ...limit }));
      // An unmeasured read warms up that path while writeback finishes.
      await Promise.all([finishWriteback(), drive('consume', topic, limit)]);
      const read = await this.#transfer(() => drive('consume', topic, limit));
      checkTally(written.result, read.result);
      return { ...written.figures, ...asRead(read.figures) };
    });
  }

  /** Like `throughput`, with Highwater's own client. */
  ownThroughput(client: OwnClient, flush: Flush): Promise<Figures> {
    const cpuSeconds: number[] = [];
    const mark = (): number => cpuSeconds.push(cpuSecondsOfAll(this.#cluster.nodes));
    const load = { flush, batchBytes: 1024 * 1024, windowBytes: 32 * 1024 * 1024 };
    return leavingNoFiles(this.#cluster.nodes, async () => {
      const figures = await client.take(1.12e9, load, {
        readsInGroup: true,
        onReady: mark,
        async onWritten() {
          mark();
          await finishWriteback();
          mark();
        },
        onRead: mark,
      });
      const [start = NaN, written = NaN, settled = NaN, read = NaN] = cpuSeconds;
      const gigabytes = ((figures['records'] ?? NaN) * driverValueBytes) / 1e9;
      return {
        ...figures,
        cpu_s_per_GB: (written - start) / gigabytes,
        read_cpu_s_per_GB: (read - settled) / gigabytes,
      };
    });
  }

  run(workload: Workload, seconds: number): Promise<Figures> {
    const { command, partitions, options, flush = 'os' } = workload;
    return this.#withTopic(partitions, flush, async (topic) => {
      const { result, costs } = await measureCosts(this.#cluster, () =>
        drive(command, topic, { ...options, seconds }),
      );
      checkTally(result, await drive('consume', topic));
      const latency = command !== 'produce' && { p50_ms: result.p50Ms, p99_ms: result.p99Ms };
      const read = workload.measuresRead === true && (await this.#measureRead(topic));
      return { per_s: result.records / result.seconds, ...latency, ...costs, ...read };
    });
  }

  /** Adds a topic that stays. V8 discards optimized code when a node's only topic is deleted. */
  async createResidentTopic(): Promise<void> {
    await this.#createTopic(3, 'os');
  }

  /** Measures the time to acknowledgement at a fixed rate. */
  latency(megabytesPerSecond: number, seconds: number): Promise<Figures> {
    const rate = (megabytesPerSecond * 1e6) / driverValueBytes;
    return this.#withTopic(partitionCount, 'os', async (topic) => {
      const { result: written, costs } = await measureCosts(this.#cluster, () =>
        drive('produce', topic, { rate, seconds }),
      );
      checkTally(written, await drive('consume', topic));
      return {
        MB_per_s: written.megabytesPerSecond,
        p50_ms: written.p50Ms,
        p99_ms: written.p99Ms,
        ...costs,
      };
    });
  }

  transactions(seconds: number, clients = 1): Promise<Figures> {
    return this.#withTopic(3, 'os', async (topic) => {
      const written = await drive('transact', topic, { seconds, clients });
      checkTally(written, await drive('consume', topic, { committed: true }));
      const commits = written.records / recordsPerTransaction;
      return { per_s: commits / written.seconds, p50_ms: written.p50Ms, p99_ms: written.p99Ms };
    });
  }

  /** Fills a topic, and returns a round that reads it `times` times from the page cache. */
  async prepareRead(records: number, times: number): Promise<() => Promise<Figures>> {
    const { topic, written } = await this.#fillTopic(records);
    return async () => {
      const cpuBefore = cpuSecondsOfAll(this.#cluster.nodes);
      for (let left = times; left > 0; left--) checkTally(written, await drive('consume', topic));
      const gigabytes = (times * records * driverValueBytes) / 1e9;
      return { cpu_s_per_GB: (cpuSecondsOfAll(this.#cluster.nodes) - cpuBefore) / gigabytes };
    };
  }

  async fillQueue(records: number): Promise<void> {
    this.#queue = await this.#fillTopic(records);
  }

  /** Has a new share group acknowledge all records of the filled topic. */
  async drainQueue(): Promise<Figures> {
    if (this.#queue === undefined) throw new Error('the queue has not been filled');
    // Highwater always flushes this state, and Kafka by default does not.
    const config = this.#kind === 'kafka' ? flushSettings.kafka.ack : '';
    const acknowledged = await drive('share', this.#queue.topic, {
      clients: shareConsumers,
      config,
    });
    checkTally(this.#queue.written, acknowledged);
    return { per_s: acknowledged.records / acknowledged.seconds };
  }

  /** Kills a partition's leader under light load, and restarts it once the producer has finished. */
  killLeader(): Promise<Figures> {
    return this.#withTopic(1, 'os', async (topic, { leader = 0 }) => {
      const node = this.#cluster.nodes[leader - 1];
      if (node === undefined) throw new Error(`the leader, node ${leader}, is not in the cluster`);
      let second = 0;
      const written = await drive('produce', topic, {
        defaults: true,
        rate: 1000,
        seconds: killAtSecond + 2,
        onSample() {
          if (++second === killAtSecond) void node.kill('SIGKILL');
        },
      });
      node.start();
      await node.ready();
      checkTally(written, await drive('consume', topic));
      return { gap_ms: written.maxGapMs };
    });
  }

  async #transfer(run: () => Promise<DriverResult>) {
    const cpuBefore = cpuSecondsOfAll(this.#cluster.nodes);
    const result = await run();
    const gigabytes = (result.records * driverValueBytes) / 1e9;
    const figures = {
      MB_per_s: result.megabytesPerSecond,
      cpu_s_per_GB: (cpuSecondsOfAll(this.#cluster.nodes) - cpuBefore) / gigabytes,
      client_cpu_s_per_GB: result.cpuSeconds / gigabytes,
    };
    return { result, figures };
  }

  async #fillTopic(records: number): Promise<{ topic: DriverTopic; written: DriverResult }> {
    const { topic } = await this.#createTopic(partitionCount, 'os');
    const written = await drive('produce', topic, { records });
    await finishWriteback();
    return { topic, written };
  }

  async #measureRead(topic: DriverTopic): Promise<Figures> {
    await finishWriteback();
    const { result, costs } = await measureCosts(this.#cluster, () => drive('consume', topic));
    return asRead({ per_s: result.records / result.seconds, ...costs });
  }

  #withTopic(
    partitions: number,
    flush: Flush,
    run: (topic: DriverTopic, created: DriverResult) => Promise<Figures>,
  ): Promise<Figures> {
    return leavingNoFiles(this.#cluster.nodes, async () => {
      const { topic, created } = await this.#createTopic(partitions, flush);
      const figures = await run(topic, created);
      await drive('delete', topic);
      return figures;
    });
  }

  async #createTopic(
    partitions: number,
    flush: Flush,
  ): Promise<{ topic: DriverTopic; created: DriverResult }> {
    const { brokers, prefix } = this.#cluster;
    const protocol = this.#kind === 'nats' ? 'nats' : 'kafka';
    const topic = {
      protocol,
      brokers,
      prefix,
      partitions,
      topic: `round-${this.#topics++}`,
    } as const;
    const created = await drive('create', topic, { config: flushSettings[this.#kind][flush] });
    return { topic, created };
  }
}

function asRead(figures: Figures): Figures {
  return Object.fromEntries(
    Object.entries(figures).map(([name, value]) => [`read_${name}`, value]),
  );
}
