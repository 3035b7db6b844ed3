/**
 * From 1 to 10,000 partitions at both ways to flush: idle, under a trickle, and saturated. Each has a cluster of
 * its own, since a process keeps the memory that it once needed. One round each: sizes, not ratios.
 */
import type { BenchContext } from '../harness/bench.ts';
import { LoadCluster, settlingIn } from '../load/load-cluster.ts';
import { idleUsage, largestMegabytes } from './idle.ts';
import { figuresOf, type Spread, saturate, valueBytes } from './saturated.ts';

const counts = [1, 100, 1_000, 10_000];
const trickle = { acks: 'all', recordsPerSecond: 100, count: 500, warmUp: 50 } as const;
const sampleMs = 100;

export async function survey(context: BenchContext): Promise<Record<string, number>> {
  const figures: Record<string, number> = {};
  for (const partitions of counts) {
    for (const flush of ['os', 'ack'] as const) {
      const name = `survey_${flush}_${partitions}`;
      context.progress(name);
      await using ours = await LoadCluster.start(
        await context.freshDirectory(name),
        context.invalid,
      );
      const calm = await measureCalm(context, ours, { partitions, flush });
      await ours.settleIn(settlingIn(true));
      const busy = await measureBusy(ours, { partitions, flush });
      for (const [key, value] of Object.entries({ ...calm, ...busy }))
        figures[`${name}_${key}`] = value;
    }
  }
  return figures;
}

function measureCalm(
  context: BenchContext,
  ours: LoadCluster,
  spread: Spread,
): Promise<Record<string, number>> {
  return ours.withTopic({ ...spread, valueBytes }, async (topic) => {
    const idle = await idleUsage(ours.cluster, 10);
    const { tally, faults, latency } = await ours.producer.ask({
      kind: 'paced',
      ...topic,
      ...trickle,
    });
    for (const fault of faults) context.invalid(`${topic.topic}: ${fault}`);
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
