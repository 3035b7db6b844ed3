/** The rounds of `compare`, which the driver runs in the same way against every system. */
import { until } from '../../broker/testing/cluster-view.ts';
import type { Figures } from '../harness/figures.ts';
import { diskMegabytes } from '../harness/machine.ts';
import { finishWriteback } from '../harness/page-cache.ts';
import { type MeasuredCluster, measureCosts } from '../harness/request-costs.ts';
import {
  type DriverOptions,
  type DriverResult,
  type DriverTopic,
  drive,
  driverValueBytes,
} from '../load/driver.ts';
import { checkTally, cpuSecondsOfAll, measureWriteAndRead } from '../load/load-cluster.ts';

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
  /** In the order of their IDs, which start at 1. */
  readonly nodes: readonly SystemNode[];
}

/** The topic settings for each flush mode. NATS is measured only at its default. */
const flushSettings = {
  highwater: { os: 'flush=os', ack: 'flush=ack' },
  kafka: { os: '', ack: 'flush.messages=1' },
  nats: { os: '', ack: '' },
} as const;

export const partitionCount = 6;
const shareConsumers = 8;
const recordsPerTransaction = 10;
/** By default, franz-go refreshes metadata at most every 5 s. An earlier kill would measure that. */
const killAtSecond = 6;
/** Allows for the growth of internal topics while waiting for a deletion. */
const leftoverMegabytes = 200;

export class System {
  readonly #kind: keyof typeof flushSettings;
  readonly #cluster: Cluster;
  #topics = 0;

  constructor(kind: keyof typeof flushSettings, cluster: Cluster) {
    this.#kind = kind;
    this.#cluster = cluster;
  }

  /** Writes `records` as fast as possible, and then reads them. A `batchBytes` of 0 is the client's default. */
  throughput(records: number, flush: Flush, batchBytes = 0): Promise<Figures> {
    const limit = { 'batch-bytes': batchBytes, 'fetch-bytes': batchBytes };
    const toTransfer = (result: DriverResult) => ({ ...result, tally: result });
    return this.#withTopic(partitionCount, flush, (topic) =>
      measureWriteAndRead(this.#cluster.nodes, driverValueBytes, {
        write: () => drive('produce', topic, { records, ...limit }).then(toTransfer),
        read: () => drive('consume', topic, limit).then(toTransfer),
      }),
    );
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

  /** Fills a topic, and returns a round in which a new share group acknowledges all its records. */
  async prepareQueue(records: number): Promise<() => Promise<Figures>> {
    const { topic, written } = await this.#fillTopic(records);
    return async () => {
      const acknowledged = await drive('share', topic, { clients: shareConsumers });
      checkTally(written, acknowledged);
      return { per_s: acknowledged.records / acknowledged.seconds };
    };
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

  async #fillTopic(records: number): Promise<{ topic: DriverTopic; written: DriverResult }> {
    const { topic } = await this.#createTopic(partitionCount, 'os');
    const written = await drive('produce', topic, { records });
    await finishWriteback();
    return { topic, written };
  }

  async #measureRead(topic: DriverTopic): Promise<Figures> {
    await finishWriteback();
    const { result, costs } = await measureCosts(this.#cluster, () => drive('consume', topic));
    const figures = Object.entries({ per_s: result.records / result.seconds, ...costs });
    return Object.fromEntries(figures.map(([name, value]) => [`read_${name}`, value]));
  }

  /** Runs a round on a new topic, then waits until its files no longer burden the next round. */
  async #withTopic(
    partitions: number,
    flush: Flush,
    run: (topic: DriverTopic, created: DriverResult) => Promise<Figures>,
  ): Promise<Figures> {
    const { nodes } = this.#cluster;
    const used = (): Promise<number> => diskMegabytes(nodes.map(({ data }) => data));
    const limit = (await used()) + leftoverMegabytes;
    const { topic, created } = await this.#createTopic(partitions, flush);
    const figures = await run(topic, created);
    await drive('delete', topic);
    await until(used, (megabytes) => megabytes <= limit, `${topic.topic} is deleted`, 120_000);
    return figures;
  }

  async #createTopic(
    partitions: number,
    flush: Flush,
  ): Promise<{ topic: DriverTopic; created: DriverResult }> {
    const { brokers } = this.#cluster;
    const protocol = this.#kind === 'nats' ? 'nats' : 'kafka';
    const topic = { protocol, brokers, partitions, topic: `round-${this.#topics++}` } as const;
    const created = await drive('create', topic, { config: flushSettings[this.#kind][flush] });
    return { topic, created };
  }
}
