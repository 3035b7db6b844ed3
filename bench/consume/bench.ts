/** Compares the throughput of one consumer with that of one producer, using the public client. */
import type { Bench, BenchOutcome } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { maxRoundBytes, pageCacheNote } from '../harness/page-cache.ts';
import { Rounds } from '../harness/rounds.ts';
import { LoadCluster, warmUpLoad } from '../load/load-cluster.ts';

const valueBytes = 1024;
const inFlightBytes = 16 * 1024 * 1024;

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
    await using ours = await LoadCluster.start(
      await context.freshDirectory('cluster'),
      context.invalid,
    );
    const bytes = maxRoundBytes * context.scale;
    const round = (partitions: number): Promise<Figures> =>
      ours.withTopic({ partitions, flush: 'os', valueBytes, warmBytes: bytes }, (topic) =>
        ours.produceAndConsume(topic, Math.floor(bytes / valueBytes), inFlightBytes),
      );
    const contenders = { partitions_1: () => round(1), partitions_6: () => round(6) };
    const rounds = new Rounds(context);
    await ours.warmUp(warmUpLoad(context));
    await rounds.warmUp(2, contenders);
    await rounds.measure(context.isQuick ? 3 : 7, contenders);
    const names = Object.keys(contenders);
    for (const name of names)
      rounds.addRatio(
        `${name}_consume_vs_produce`,
        `${name}_consume_MB_per_s`,
        `${name}_produce_MB_per_s`,
      );
    const medians = (figure: string): number[] =>
      names.map((name) => rounds.median(`${name}_${figure}`));
    const worst = {
      consume_1KB_vs_produce: Math.min(...medians('consume_vs_produce')),
      cpu_s_per_GB_client: Math.max(...medians('consume_cpu_s_per_GB_client')),
    };
    return { ...rounds.summarize(worst), parity };
  },
};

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
  consume: 'single-member group from the earliest offset',
  time: 'from the first record received to the last',
  cache: 'the records are in the page cache',
  checked: 'the count and fingerprints of the records read match those written',
};
