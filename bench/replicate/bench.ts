/**
 * Measures replication overhead against the bare pipeline, using pre-built batches to leave out the
 * client's cost. Also measures node memory while readers are stalled.
 */

import { waitForLeader } from '../../broker/testing/cluster-view.ts';
import type { Worker } from '../../client/cli/load/worker.ts';
import { type Client, connect } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { rssAnonMegabytes } from '../harness/machine.ts';
import {
  maxRoundBytes,
  pageCacheNote,
  waitForDeletion,
  warmMemory,
} from '../harness/page-cache.ts';
import { type Contenders, Rounds } from '../harness/rounds.ts';
import { startContender } from '../harness/worker.ts';
import { createReplicatedTopic, logFolders } from '../load/load-cluster.ts';
import {
  type BarePipeline,
  type PipelineResult,
  type PipelineRound,
  startCpuMeter,
  withBarePipeline,
} from '../pipeline/bare-pipeline.ts';
import type { ClientRequest, ClientResponse } from './raw-client.ts';

const sizes = [
  { name: '128K', batchBytes: 128 * 1024 },
  { name: '512K', batchBytes: 512 * 1024 },
] as const;
/** This size has no goal, and `--quick` uses it only for warm-up. */
const small = { name: '16K', batchBytes: 16 * 1024 } as const;
const flushes = ['os', 'ack'] as const;

export const replicateBench: Bench = {
  name: 'replicate',
  purpose: 'Replication throughput at acks=all, relative to a pipeline with no broker logic.',
  goals: [
    ...flushes.flatMap((flush) =>
      sizes.map(({ name }) => ({
        key: `all_${flush}_${name}_vs_bare`,
        goal: { atLeast: 0.8 },
        meaning: `throughput ÷ the bare pipeline, acks=all, flush=${flush}, ${name} batches`,
      })),
    ),
    {
      key: 'rss_MB_stalled',
      goal: { atMost: 256 },
      meaning: 'peak node memory with stalled consumers and a paused follower',
    },
  ],
  async run(context) {
    const outcome = await withBarePipeline(
      context,
      (directory) => ClusterRounds.start(directory),
      (sides) => measureRounds(context, sides),
    );
    context.progress('stalled consumers and follower');
    const stalled = await measureStalled(await context.freshDirectory('stalled'), {
      batchBytes: 128 * 1024,
      count: Math.floor(((context.isQuick ? 400e6 : 1e9) * context.scale) / (128 * 1024)),
    });
    for (const error of stalled.errors) context.invalid(`stalled: ${error}`);
    return { ...outcome, figures: { ...outcome.figures, rss_MB_stalled: stalled.megabytes } };
  },
};

type Side = { run(round: Parameters<BarePipeline['run']>[0]): Promise<PipelineResult> };
type Sides = { readonly bare: Side; readonly ours: Side };

async function measureRounds(context: BenchContext, sides: Sides): Promise<BenchOutcome> {
  const bytes = (context.isQuick ? 250e6 : maxRoundBytes) * context.scale;
  const contenders = (key: string, flush: 'os' | 'ack', batchBytes: number): Contenders => {
    const run = async (side: Side): Promise<Figures> => {
      const result = await side.run({ flush, batchBytes, count: Math.floor(bytes / batchBytes) });
      for (const error of result.errors) context.invalid(`${key}: ${error}`);
      return {
        MB_per_s: result.megabytesPerSecond,
        cpu_s_per_GB: result.nodesCpuPerGB,
        cpu_s_per_GB_leader: result.leaderCpuPerGB,
      };
    };
    return { [`${key}_ours`]: () => run(sides.ours), [`${key}_bare`]: () => run(sides.bare) };
  };
  const rounds = new Rounds(context);
  // Small batches warm up faster, because the JIT optimizes by call count and not by bytes.
  await rounds.warmUp(6, contenders(`all_os_${small.name}`, 'os', small.batchBytes));
  for (const { name, batchBytes } of context.isQuick ? sizes : [small, ...sizes]) {
    for (const flush of flushes) {
      const key = `all_${flush}_${name}`;
      await rounds.measure(context.isQuick ? 3 : 11, contenders(key, flush, batchBytes));
      rounds.addRatio(`${key}_vs_bare`, `${key}_ours_MB_per_s`, `${key}_bare_MB_per_s`);
    }
  }
  const cpu = rounds.median('all_os_512K_ours_cpu_s_per_GB');
  return { ...rounds.summarize({ cpu_s_per_GB_nodes: cpu }), parity };
}

const parity: BenchOutcome['parity'] = {
  page_cache: pageCacheNote,
  warm_up: 'six unmeasured rounds in batches of 16 KiB',
  processes: 'one producer and three nodes on each side',
  replicas: 3,
  acks: 'all: stored by the leader and both followers',
  partitions: 1,
  in_flight: '64 MiB, one batch per message',
  batches: 'ready-made, one opaque record of random bytes each',
  bare: 'grpc-js 1.14.7 in (1 MiB windows), framed sockets out, writev, CRC-32C at each hop',
  bare_flush_ack: 'group commit on each node, with one fdatasync in flight',
  checked: 'every batch is read back from every replica and its CRC-32C is verified',
  cpu: 'user and system time of all threads, from the first send to the last acknowledgement',
  memory: 'greatest RssAnon, sampled every 50 ms; four paused consumers, one follower stopped',
};

/** The Highwater side of the comparison: three nodes and one raw client. */
class ClusterRounds {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly #producer: Worker<ClientRequest, ClientResponse>;
  #rounds = 0;

  private constructor(cluster: ProcessCluster, client: Client) {
    this.cluster = cluster;
    this.client = client;
    this.#producer = startRawClient();
  }

  static async start(directory: string): Promise<ClusterRounds> {
    const cluster = await ProcessCluster.start({ nodes: 3, directory });
    const client = await connect({ brokers: cluster.brokers });
    // Keep one permanent topic, or V8 discards optimized code when a round's topic is deleted.
    await createReplicatedTopic(client, { name: 'resident', partitions: 3 });
    const records = [0, 1, 2].map((partition) => ({ topic: 'resident', partition, value: '' }));
    await client.producer().sendBatch(records);
    return new ClusterRounds(cluster, client);
  }

  /**
   * Runs one round on a new single-partition topic, verifies every replica and deletes the topic.
   */
  async run({ flush, batchBytes, count }: PipelineRound): Promise<PipelineResult> {
    const { admin } = this.client;
    const topic = `round-${this.#rounds++}`;
    const { topicId } = await admin.createTopic({
      name: topic,
      partitions: 1,
      replicationFactor: 3,
      config: { flush },
    });
    const leader = await waitForLeader(this.client, { topic, partition: 0 }, 3);
    await warmMemory(this.cluster.directory, 3 * count * batchBytes);
    const followers = this.cluster.nodes.filter(({ id }) => id !== leader);
    const cpuFor = startCpuMeter(this.#producer, [this.cluster.node(leader), ...followers]);
    const job = { topicId, batchBytes, count };
    const sent = await this.#producer.call({
      kind: 'send',
      address: this.cluster.node(leader).grpc,
      ...job,
    });
    const bytes = count * batchBytes;
    const cpu = cpuFor(bytes);
    const errors = [...sent.errors];
    for (const { grpc } of this.cluster.nodes) {
      const found = await this.#producer.call({ kind: 'verify', address: grpc, ...job });
      errors.push(...found.errors);
      if (found.batches !== count) errors.push(`${grpc}: ${found.batches} of ${count} batches`);
    }
    await admin.deleteTopic(topic);
    await waitForDeletion(logFolders(this.cluster), topicId);
    return {
      megabytesPerSecond: bytes / 1e6 / sent.seconds,
      ...cpu,
      errors,
    };
  }

  async close(): Promise<void> {
    await this.#producer.close();
    await this.client.close();
    await this.cluster.stop();
  }
}

const place = { topic: 'stalled', partition: 0 };
const consumers = 4;
const sampleMs = 50;

interface StalledResult {
  /** Peak RssAnon of any running node. */
  readonly megabytes: number;
  readonly errors: readonly string[];
}

/** Measures node memory under full produce load, with stalled consumers and a paused follower. */
async function measureStalled(
  directory: string,
  { batchBytes, count }: { readonly batchBytes: number; readonly count: number },
): Promise<StalledResult> {
  const cluster = await ProcessCluster.start({ nodes: 3, directory });
  const client = await connect({ brokers: cluster.brokers });
  const raw = [startRawClient(), startRawClient()] as const;
  const [producer, consumer] = raw;
  try {
    const { topicId } = await client.admin.createTopic({
      name: place.topic,
      partitions: 1,
      replicationFactor: 3,
      config: { flush: 'os' },
    });
    const leader = await waitForLeader(client, place, 3);
    const address = cluster.node(leader).grpc;
    for (let index = 0; index < consumers; index++)
      await consumer.call({ kind: 'stall', address, topicId });
    const stopped = cluster.node((leader % 3) + 1);
    const running = cluster.nodes.filter((node) => node !== stopped);
    let megabytes = 0;
    const sampling = setInterval(() => {
      for (const { pid } of running) megabytes = Math.max(megabytes, rssAnonMegabytes(pid));
    }, sampleMs);
    const job = { topicId, batchBytes, count };
    const sending = producer.call({ kind: 'send', address, ...job });
    stopped.pause();
    const sent = await sending;
    clearInterval(sampling);
    stopped.resume();
    const errors = [...sent.errors, ...(await consumer.call({ kind: 'resume' })).errors];
    for (const { grpc } of cluster.nodes)
      errors.push(...(await producer.call({ kind: 'verify', address: grpc, ...job })).errors);
    return { megabytes, errors };
  } finally {
    await Promise.all(raw.map((worker) => worker.close()));
    await client.close();
    await cluster.stop();
  }
}

function startRawClient(): Worker<ClientRequest, ClientResponse> {
  return startContender(new URL('./raw-client.ts', import.meta.url));
}
