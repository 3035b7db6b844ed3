/** What many partitions cost: saturated, acknowledged after a flush, and idle. */
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { interleave, ratios } from '../harness/rounds.ts';
import { median } from '../harness/statistics.ts';
import { memoryIsWarm } from '../harness/warm-memory.ts';
import { LoadCluster, settlingIn } from '../load/load-cluster.ts';
import { BareScatter } from './bare-scatter.ts';
import { measureIdle } from './idle.ts';
import { figuresOf, saturate } from './saturated.ts';
import { survey } from './survey.ts';

type Samples = Record<string, readonly number[]>;

const osCounts = ['10', '1000', '3000'] as const;
const ackCounts = ['1', '100', '1000'] as const;

export const partitionsBench: Bench = {
  name: 'partitions',
  purpose: 'Throughput over many partitions, and what 10,000 idle ones cost.',
  goals: [
    {
      key: 'throughput_1000_vs_10',
      goal: { atLeast: 0.8 },
      meaning: '1,000 partitions ÷ 10, saturated, page cache',
    },
    { key: 'throughput_3000_vs_10', goal: { atLeast: 0.5 }, meaning: '3,000 partitions ÷ 10' },
    {
      key: 'idle_cpu_percent_10000',
      goal: { atMost: 3 },
      meaning: 'of one core, the busiest node, 10,000 idle partitions of three replicas',
    },
    { key: 'rss_MB_10000', goal: { atMost: 512 }, meaning: 'RssAnon of the largest node then' },
    {
      key: 'ack_100_vs_1',
      goal: { atLeast: 0.6 },
      meaning: 'flushed before the ack, 100 partitions ÷ 1, saturated',
    },
    { key: 'ack_1000_vs_1', goal: { atLeast: 0.25 }, meaning: '1,000 partitions ÷ 1' },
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
  await ours.settleIn(settlingIn(context.isQuick));
  await saturate(ours, { partitions: 10, flush: 'os' }); // Large batches take ways of their own.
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
  await interleave(1, contenders); // It takes its memory, and the compiler settles.
  const rounds = await interleave(roundsOf(context), contenders);
  return {
    bare_10_MB_per_s: rounds['10'],
    bare_1000_MB_per_s: rounds['1000'],
    bare_excess_s_per_GB_1000: excess(rounds['1000'], rounds['10']),
  };
}

/** The seconds that a GB takes more with many partitions than with few, round by round; both are in MB/s. */
function excess(many: readonly number[], few: readonly number[]): number[] {
  return many.map((speed, round) => 1e3 / speed - 1e3 / (few[round] ?? Number.NaN));
}

function roundsOf({ isQuick }: BenchContext): number {
  return isQuick ? 3 : 9;
}

const parity: BenchOutcome['parity'] = {
  processes: 'a producer, three nodes; 10,000 idle partitions in a cluster of their own',
  client: 'a writer of the built package at its public surface, defaults but for the memory bound',
  replicas: 3,
  acks: 'all',
  in_flight: '64 MiB, written and not acknowledged',
  records: 'random bytes, 1,024 B; keys spread evenly over the partitions',
  page_cache: `${memoryIsWarm}; removed piece by piece, 134 MB ahead of the writes`,
  topics: 'a fresh one for each round, deleted after its check',
  measured:
    'from when the first 64 MiB are acknowledged until the last record is written: saturated, without start and end',
  warm_up: 'small batches into a topic that stays; 8 records for each partition before each round',
  cpu: 'of the whole round, with its start and end',
  latency: 'saturated: send to ack of one record in 251, the wait behind 64 MiB included',
  survey:
    'not with --quick; one round each; trickle: 100 records/s, open loop; rss: greatest RssAnon',
  bare: 'after our rounds: batches of the same sizes into as many files of three processes, over plain sockets',
  checked: 'every record of every replica read again, counted, its checksum summed',
};
