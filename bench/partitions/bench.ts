/** Measures how the partition count affects peak throughput, idle CPU and memory. */

import { LatencyHistogram } from '../../client/cli/load/latency-histogram.ts';
import { intervalMs, type WriteResult } from '../../client/cli/load/write-load.ts';
import { connect } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { cpuSecondsOf, rssAnonMegabytes } from '../harness/machine.ts';
import { HeldMemory, pageCacheNote } from '../harness/page-cache.ts';
import { type Contenders, Rounds } from '../harness/rounds.ts';
import {
  createReplicatedTopic,
  LoadCluster,
  type TopicShape,
  warmUpLoad,
} from '../load/load-cluster.ts';

export const partitionsBench: Bench = {
  name: 'partitions',
  purpose: 'Throughput over many partitions, and the cost of 10,000 idle partitions.',
  goals: [
    {
      key: 'throughput_1000_vs_10',
      goal: { atLeast: 0.55 },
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
    await using ours = await LoadCluster.start(
      await context.freshDirectory('cluster'),
      context.invalid,
    );
    const contenders = (flush: 'os' | 'ack', counts: readonly number[]): Contenders =>
      Object.fromEntries(
        counts.map((partitions) => [
          `${flush}_${partitions}`,
          () => saturate(ours, { partitions, flush }, context.scale),
        ]),
      );
    const rounds = new Rounds(context);
    const count = context.isQuick ? 3 : 9;
    await ours.warmUp(warmUpLoad(context));
    await rounds.warmUp(1, contenders('os', [10]));
    await rounds.measure(count, contenders('os', [10, 1000, 3000]));
    await rounds.measure(count, contenders('ack', [1, 100, 1000]));
    rounds.addRatio('throughput_1000_vs_10', 'os_1000_MB_per_s', 'os_10_MB_per_s');
    rounds.addRatio('throughput_3000_vs_10', 'os_3000_MB_per_s', 'os_10_MB_per_s');
    rounds.addRatio('ack_100_vs_1', 'ack_100_MB_per_s', 'ack_1_MB_per_s');
    rounds.addRatio('ack_1000_vs_1', 'ack_1000_MB_per_s', 'ack_1_MB_per_s');
    return { ...rounds.summarize(idle), parity };
  },
};

const parity: BenchOutcome['parity'] = {
  processes: 'a producer, three nodes; 10,000 idle partitions in a cluster of their own',
  client:
    'sendBatch of the compiled package, with 16 records per call; defaults except the buffer limit',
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
  latency: 'send to ack for each call, including queueing behind 64 MiB',
  checked: 'every replica is read back and its record count and checksum are verified',
};

const roundBytes = 256e6;
const valueBytes = 1024;
const inFlightBytes = 64 * 1024 * 1024;
/** Unmeasured records per partition, enough that nearly every partition has a segment file. */
const warmUpRecords = 8;
/** Few, because a send counts as in flight until its slowest partition responds. */
const recordsPerSend = 16;

type Spread = Pick<TopicShape, 'partitions' | 'flush'>;

/** Runs one round that keeps 64 MiB in flight across all partitions of a new topic. */
async function saturate(ours: LoadCluster, spread: Spread, scale: number): Promise<Figures> {
  const partitions = Math.ceil(spread.partitions * scale);
  const inFlight = Math.ceil((inFlightBytes * scale) / valueBytes);
  const count = Math.floor((roundBytes * scale) / valueBytes);
  const load = { count, inFlightBytes: inFlight * valueBytes, recordsPerSend, isKeyed: true };
  // Hold the pages until after the warm-up, whose duration depends on the partition count.
  await using held = await HeldMemory.take(ours.cluster.directory, 3 * roundBytes * scale);
  return await ours.withTopic({ ...spread, partitions, valueBytes }, async (topic) => {
    const { figures, written } = await ours.produce(topic, load, warmUpRecords * partitions, () =>
      held.releaseGradually(),
    );
    return {
      ...figures,
      MB_per_s: (steadyRate(written, inFlight) * valueBytes) / 1e6,
      p99_ms: LatencyHistogram.merge([written.latencies]).percentiles()?.p99 ?? Number.NaN,
    };
  });
}

/** The records per second between the first `inFlight` acknowledgements and the last `inFlight`. */
function steadyRate({ timeline, tally, seconds }: WriteResult, inFlight: number): number {
  const secondsUntil = (records: number): number => {
    let remaining = records;
    const at = timeline.findIndex((interval) => (remaining -= interval.records) <= 0);
    const endSecond = Math.min(seconds, ((at + 1) * intervalMs) / 1_000);
    const length = endSecond - (at * intervalMs) / 1_000;
    return endSecond + (length * remaining) / (timeline[at]?.records ?? 1);
  };
  const last = tally.records - inFlight;
  return (last - inFlight) / (secondsUntil(last) - secondsUntil(inFlight));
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
    await createTopics(cluster.brokers, partitions * context.scale);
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
      partitions: Math.ceil(partitions / topicCount),
    });
  await client.close();
}

function sleepSeconds(seconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, seconds * 1000));
}
