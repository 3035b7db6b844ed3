/** Compares the throughput of one consumer with that of one producer, using the public client. */
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { maxRoundBytes, pageCacheNote } from '../harness/page-cache.ts';
import { median, ratios } from '../harness/rounds.ts';
import { LoadCluster, warmUpLoad } from '../load/load-cluster.ts';

const valueBytes = 1024;
const inFlightBytes = 16 * 1024 * 1024;
const partitionCounts = [1, 6] as const;

export const consumeBench: Bench = {
  name: 'consume',
  purpose: 'Throughput of one consumer relative to one producer, on three nodes.',
  goals: [
    {
      key: 'consume_1KB_vs_produce',
      goal: { atLeast: 1.5 },
      meaning: 'consume ÷ produce throughput, the worse of 1 and 6 partitions',
    },
    {
      key: 'cpu_s_per_GB_client',
      goal: { atMost: 2.2 },
      meaning: 'CPU of the consumer, the worse of 1 and 6 partitions',
    },
  ],
  async run(context) {
    const ours = await LoadCluster.start(await context.freshDirectory('cluster'), context.invalid);
    try {
      return await measure(context, ours);
    } finally {
      await ours.close();
    }
  },
};

interface Round {
  readonly produced: number;
  readonly consumed: number;
  readonly cpuPerGB: number;
}

async function measure(context: BenchContext, ours: LoadCluster): Promise<BenchOutcome> {
  await ours.warmUp(warmUpLoad(context.isQuick));
  const rounds = new Map<number, Round[]>(partitionCounts.map((count) => [count, []]));
  const roundCount = 1 + (context.isQuick ? 3 : 7);
  for (let round = 0; round < roundCount; round++) {
    for (const partitions of partitionCounts) {
      const result = await measureRound(context, ours, { partitions, round });
      if (round > 0) rounds.get(partitions)?.push(result); // JIT warm-up.
    }
  }
  const samples: Record<string, readonly number[]> = {};
  for (const [partitions, list] of rounds) {
    const produced = list.map((round) => round.produced);
    const consumed = list.map((round) => round.consumed);
    samples[`consume_1KB_vs_produce_${partitions}`] = ratios(consumed, produced);
    samples[`consume_1KB_${partitions}_MB_per_s`] = consumed;
    samples[`consume_1KB_${partitions}_records_per_s`] = consumed.map(
      (megabytes) => (megabytes * 1e6) / valueBytes,
    );
    samples[`produce_1KB_${partitions}_MB_per_s`] = produced;
    samples[`cpu_s_per_GB_client_${partitions}`] = list.map((round) => round.cpuPerGB);
  }
  const figures = Object.fromEntries(
    Object.entries(samples).map(([key, values]) => [key, median(values)]),
  );
  const over = (key: string): number[] =>
    partitionCounts.map((partitions) => figures[`${key}_${partitions}`] ?? Number.NaN);
  figures['consume_1KB_vs_produce'] = Math.min(...over('consume_1KB_vs_produce'));
  figures['cpu_s_per_GB_client'] = Math.max(...over('cpu_s_per_GB_client'));
  return { figures, samples, parity };
}

async function measureRound(
  context: BenchContext,
  ours: LoadCluster,
  { partitions, round }: { readonly partitions: number; readonly round: number },
): Promise<Round> {
  const count = Math.floor(maxRoundBytes / valueBytes);
  const shape = { partitions, flush: 'os', valueBytes, warmBytes: maxRoundBytes } as const;
  return ours.withTopic(shape, async (topic) => {
    const produced = await ours.produce({
      ...topic,
      kind: 'produce',
      form: 'batch',
      count,
      inFlight: inFlightBytes,
      acks: 'all',
      isKeyed: false,
    });
    const response = await ours.consumer.call({
      ...topic,
      kind: 'consume',
      group: `bench-${partitions}-${round}`,
      count,
      isTimed: false,
      warmUp: 0,
    });
    if (response.tally.records !== count)
      context.invalid(`${topic.topic}: ${response.tally.records} of ${count} records consumed`);
    const gigabytes = (count * valueBytes) / 1e9;
    const consumed = (gigabytes * 1000) / response.seconds;
    context.progress(
      `${partitions} partitions: produced ${produced.megabytesPerSecond.toFixed(0)}, consumed ${consumed.toFixed(0)} MB/s`,
    );
    return {
      produced: produced.megabytesPerSecond,
      consumed,
      cpuPerGB: response.cpuSeconds / gigabytes,
    };
  });
}

const parity: BenchOutcome['parity'] = {
  page_cache: pageCacheNote,
  processes: 'a producer, a consumer, three nodes',
  client: 'public API of the compiled package; defaults except the producer buffer limit',
  replicas: 3,
  flush: 'os',
  partitions: '1 and 6, over all three leaders',
  records: 'random bytes, 1,024 B, no key',
  produce:
    'sendBatch, acks=all, 16 MiB in flight; finishes before the consumer reads the same records',
  consume:
    'single-member group from the earliest offset; reads the first and last byte of each value',
  time: 'from the first record received to the last',
  cache: 'the records are in the page cache',
  checked: 'every replica is read back and its record count and checksum are verified',
};
