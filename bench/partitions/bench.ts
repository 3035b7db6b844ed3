/** Measures how the partition count affects peak throughput, idle CPU and memory. */

import { connect } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { cpuSecondsOf, rssAnonMegabytes } from '../harness/machine.ts';
import { HeldMemory, pageCacheNote } from '../harness/page-cache.ts';
import { interleave, median, ratios } from '../harness/rounds.ts';
import {
  createReplicatedTopic,
  LoadCluster,
  type RoundResult,
  type TopicShape,
  warmUpLoad,
} from '../load/load-cluster.ts';
import { BareScatter, roundBytes } from './bare-scatter.ts';

type Samples = Record<string, readonly number[]>;

const osCounts = ['10', '1000', '3000'] as const;
const ackCounts = ['1', '100', '1000'] as const;

export const partitionsBench: Bench = {
  name: 'partitions',
  purpose: 'Throughput over many partitions, and the cost of 10,000 idle partitions.',
  goals: [
    {
      key: 'throughput_1000_vs_10',
      goal: { atLeast: 0.8 },
      meaning: 'peak throughput with 1,000 partitions ÷ with 10, flush=os',
    },
    {
      key: 'throughput_3000_vs_10',
      goal: { atLeast: 0.5 },
      meaning: 'peak throughput with 3,000 partitions ÷ with 10, flush=os',
    },
    {
      key: 'idle_cpu_percent_10000',
      goal: { atMost: 3 },
      meaning:
        'percent of one core on the busiest node, with 10,000 idle partitions of three replicas',
    },
    {
      key: 'rss_MB_10000',
      goal: { atMost: 512 },
      meaning: 'highest RssAnon of any node, with 10,000 idle partitions',
    },
    {
      key: 'ack_100_vs_1',
      goal: { atLeast: 0.6 },
      meaning: 'peak throughput with 100 partitions ÷ with 1, flush=ack',
    },
    {
      key: 'ack_1000_vs_1',
      goal: { atLeast: 0.25 },
      meaning: 'peak throughput with 1,000 partitions ÷ with 1, flush=ack',
    },
  ],
  async run(context) {
    const idle = await measureIdle(context, 10_000);
    const samples = { ...(await measureSaturated(context)), ...(await measureBare(context)) };
    const medians = Object.fromEntries(
      Object.entries(samples).map(([key, values]) => [key, median(values)]),
    );
    const surveyed = context.isQuick ? {} : await survey(context);
    return { figures: { ...medians, ...idle, ...surveyed }, samples, parity };
  },
};

async function measureSaturated(context: BenchContext): Promise<Samples> {
  await using ours = await LoadCluster.start(
    await context.freshDirectory('cluster'),
    context.invalid,
  );
  const taken: Record<string, number[]> = {};
  const contender = <Name extends string>(name: Name, flush: 'os' | 'ack') => ({
    name,
    measure: async (): Promise<number> => {
      const result = await saturate(ours, { partitions: Number(name), flush });
      for (const [key, value] of Object.entries(figuresOf(result)))
        (taken[`${flush}_${name}_${key}`] ??= []).push(value);
      context.progress(`${flush} ${name}: ${result.megabytesPerSecond.toFixed(0)} MB/s`);
      return result.megabytesPerSecond;
    },
  });
  const roundCount = roundsOf(context);
  const os = osCounts.map((name) => contender(name, 'os'));
  await ours.warmUp(warmUpLoad(context.isQuick));
  await saturate(ours, { partitions: 10, flush: 'os' }); // Warm up the large-batch paths.
  const osRounds = await interleave(roundCount, os);
  const ackRounds = await interleave(
    roundCount,
    ackCounts.map((name) => contender(name, 'ack')),
  );
  return {
    throughput_1000_vs_10: ratios(osRounds['1000'], osRounds['10']),
    throughput_3000_vs_10: ratios(osRounds['3000'], osRounds['10']),
    ack_100_vs_1: ratios(ackRounds['100'], ackRounds['1']),
    ack_1000_vs_1: ratios(ackRounds['1000'], ackRounds['1']),
    excess_s_per_GB_1000: excess(osRounds['1000'], osRounds['10']),
    ...taken,
  };
}

async function measureBare(context: BenchContext): Promise<Samples> {
  await using bare = await BareScatter.start(await context.freshDirectory('bare'), context.invalid);
  const contenders = (['10', '1000'] as const).map((name) => ({
    name,
    measure: () => bare.run(Number(name)),
  }));
  await interleave(1, contenders); // Allocate buffers and warm up the JIT.
  const rounds = await interleave(roundsOf(context), contenders);
  return {
    bare_10_MB_per_s: rounds['10'],
    bare_1000_MB_per_s: rounds['1000'],
    bare_excess_s_per_GB_1000: excess(rounds['1000'], rounds['10']),
  };
}

/** Returns the extra seconds per GB that many partitions cost in each round. Inputs are MB/s. */
function excess(many: readonly number[], few: readonly number[]): number[] {
  return many.map((speed, round) => 1e3 / speed - 1e3 / (few[round] ?? Number.NaN));
}

function roundsOf({ isQuick }: BenchContext): number {
  return isQuick ? 3 : 9;
}

const parity: BenchOutcome['parity'] = {
  processes: 'a producer, three nodes; 10,000 idle partitions in a cluster of their own',
  client: 'writer API of the compiled package; defaults except the buffer limit',
  replicas: 3,
  acks: 'all',
  in_flight: '64 MiB, written and not acknowledged',
  records: 'random bytes, 1,024 B; keys spread evenly over the partitions',
  page_cache: `${pageCacheNote}; freed gradually, 134 MB ahead of the writes`,
  topics: 'a new topic per round, deleted after verification',
  measured:
    'steady state: from when the first 64 MiB are acknowledged until the last record is written',
  warm_up: 'small batches to a permanent topic, then 8 records per partition before each round',
  cpu: 'covers the whole round, including ramp-up and drain',
  latency: 'send to ack for 1 record in 251, including queueing behind 64 MiB',
  survey:
    'skipped by --quick; one round per case; trickle: 100 records/s, open loop; rss: peak RssAnon',
  bare: 'runs after Highwater: the same batch sizes and file counts, three processes, plain sockets',
  checked: 'every replica is read back and its record count and checksum are verified',
};

const valueBytes = 1024;
const inFlightBytes = 64 * 1024 * 1024;
/** Unmeasured records per partition, enough that nearly every partition has a segment file. */
const warmUpRecords = 8;

type Spread = Pick<TopicShape, 'partitions' | 'flush'>;

/** Runs one round that keeps 64 MiB in flight across all partitions of a new topic. */
async function saturate(ours: LoadCluster, spread: Spread): Promise<RoundResult> {
  const count = Math.floor(roundBytes / valueBytes);
  const how = { form: 'writer', isSaturated: true, inFlight: inFlightBytes, acks: 'all' } as const;
  // Hold the pages until after the warm-up, whose duration depends on the partition count.
  await using held = await HeldMemory.take(ours.cluster.directory, 3 * roundBytes);
  return await ours.withTopic({ ...spread, valueBytes }, (topic) => {
    const request = { ...topic, kind: 'produce', count, ...how, isKeyed: true } as const;
    return ours.produce(request, warmUpRecords * spread.partitions, () => held.releaseGradually());
  });
}

function figuresOf(result: RoundResult): Record<string, number> {
  return {
    MB_per_s: result.megabytesPerSecond,
    p99_ms: result.latency?.p99 ?? Number.NaN,
    cpu_s_per_GB_nodes: result.nodesCpuPerGB,
    cpu_s_per_GB_client: result.clientCpuPerGB,
  };
}

const topicCount = 10;

/** Measures CPU and memory on a new cluster whose partitions get no traffic. */
async function measureIdle(
  context: BenchContext,
  partitions: number,
): Promise<Record<string, number>> {
  const directory = await context.freshDirectory('idle');
  const cluster = await ProcessCluster.start({ nodes: 3, directory });
  try {
    await createTopics(cluster.brokers, partitions);
    const { cpuPercent, megabytes } = await idleUsage(cluster, context.isQuick ? 10 : 60);
    context.progress(`idle: ${cpuPercent.toFixed(1)} %, ${megabytes.toFixed(0)} MB`);
    return {
      [`idle_cpu_percent_${partitions}`]: cpuPercent,
      [`rss_MB_${partitions}`]: megabytes,
    };
  } finally {
    await cluster.stop();
  }
}

/**
 * Waits `seconds / 2`, then measures for `seconds`. Returns the highest CPU and memory of any node.
 */
async function idleUsage(
  cluster: ProcessCluster,
  seconds: number,
): Promise<{ readonly cpuPercent: number; readonly megabytes: number }> {
  await sleepSeconds(seconds / 2);
  const before = cluster.nodes.map(({ pid }) => cpuSecondsOf(pid));
  const startedAt = performance.now();
  await sleepSeconds(seconds);
  const elapsed = (performance.now() - startedAt) / 1000;
  const shares = cluster.nodes.map(
    ({ pid }, index) => (100 * (cpuSecondsOf(pid) - (before[index] ?? 0))) / elapsed,
  );
  return { cpuPercent: Math.max(...shares), megabytes: largestMegabytes(cluster) };
}

function largestMegabytes({ nodes }: ProcessCluster): number {
  return Math.max(...nodes.map(({ pid }) => rssAnonMegabytes(pid)));
}

async function createTopics(brokers: readonly string[], partitions: number): Promise<void> {
  const client = await connect({ brokers });
  for (let index = 0; index < topicCount; index++)
    await createReplicatedTopic(client, {
      name: `idle-${index}`,
      partitions: partitions / topicCount,
    });
  await client.close();
}

function sleepSeconds(seconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, seconds * 1000));
}

const counts = [1, 100, 1_000, 10_000];
const trickle = { acks: 'all', recordsPerSecond: 100, count: 500, warmUp: 50 } as const;
const sampleMs = 100;

/**
 * Measures 1 to 10,000 partitions in both flush modes: idle, lightly loaded and saturated. Each
 * case gets a new cluster, because a process keeps memory that it once needed. There is one round
 * per case, so the figures are only indicative.
 */
async function survey(context: BenchContext): Promise<Record<string, number>> {
  const figures: Record<string, number> = {};
  for (const partitions of counts) {
    for (const flush of ['os', 'ack'] as const) {
      const name = `survey_${flush}_${partitions}`;
      context.progress(name);
      await using ours = await LoadCluster.start(
        await context.freshDirectory(name),
        context.invalid,
      );
      const calm = await measureLightLoad(context, ours, { partitions, flush });
      await ours.warmUp(warmUpLoad(true));
      const busy = await measureBusy(ours, { partitions, flush });
      for (const [key, value] of Object.entries({ ...calm, ...busy }))
        figures[`${name}_${key}`] = value;
    }
  }
  return figures;
}

function measureLightLoad(
  context: BenchContext,
  ours: LoadCluster,
  spread: Spread,
): Promise<Record<string, number>> {
  return ours.withTopic({ ...spread, valueBytes }, async (topic) => {
    const idle = await idleUsage(ours.cluster, 10);
    const { tally, errors, latency } = await ours.producer.call({
      kind: 'paced',
      ...topic,
      ...trickle,
    });
    for (const error of errors) context.invalid(`${topic.topic}: ${error}`);
    await ours.verify(topic, tally);
    return {
      idle_cpu_percent: idle.cpuPercent,
      idle_rss_MB: idle.megabytes,
      trickle_p50_ms: latency?.p50 ?? Number.NaN,
      trickle_p99_ms: latency?.p99 ?? Number.NaN,
    };
  });
}

async function measureBusy(ours: LoadCluster, spread: Spread): Promise<Record<string, number>> {
  let megabytes = 0;
  const sampling = setInterval(() => {
    megabytes = Math.max(megabytes, largestMegabytes(ours.cluster));
  }, sampleMs);
  const result = await saturate(ours, spread).finally(() => clearInterval(sampling));
  return { ...figuresOf(result), rss_MB: megabytes };
}
