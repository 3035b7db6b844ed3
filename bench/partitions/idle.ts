/** A cluster with many partitions that nobody uses: what its nodes take all the same. */
import { connect } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { BenchContext } from '../harness/bench.ts';
import { cpuSecondsOf, rssAnonMegabytes } from '../harness/process-usage.ts';
import { createWholeTopic } from '../load/whole-topic.ts';

const topicCount = 10;

/** In a cluster of their own. */
export async function measureIdle(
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

/** CPU of the busiest node over so many seconds, after half as many of rest, and memory of the largest. */
export async function idleUsage(
  cluster: ProcessCluster,
  seconds: number,
): Promise<{ readonly cpuPercent: number; readonly megabytes: number }> {
  await settle(seconds / 2);
  const before = cluster.nodes.map(({ pid }) => cpuSecondsOf(pid));
  const began = performance.now();
  await settle(seconds);
  const elapsed = (performance.now() - began) / 1000;
  const shares = cluster.nodes.map(
    ({ pid }, index) => (100 * (cpuSecondsOf(pid) - (before[index] ?? 0))) / elapsed,
  );
  return { cpuPercent: Math.max(...shares), megabytes: largestMegabytes(cluster) };
}

export function largestMegabytes({ nodes }: ProcessCluster): number {
  return Math.max(...nodes.map(({ pid }) => rssAnonMegabytes(pid)));
}

async function createTopics(brokers: readonly string[], partitions: number): Promise<void> {
  const client = await connect({ brokers });
  for (let index = 0; index < topicCount; index++)
    await createWholeTopic(client, { name: `idle-${index}`, partitions: partitions / topicCount });
  await client.close();
}

function settle(seconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, seconds * 1000));
}
