/** One round of a writer that keeps 64 MiB under way, spread over all partitions of a fresh topic. */
import { HeldMemory } from '../harness/warm-memory.ts';
import type { LoadCluster, RoundResult, TopicShape } from '../load/load-cluster.ts';

export const valueBytes = 1024;
const inFlightBytes = 64 * 1024 * 1024;
export const roundBytes = 256e6;
/** Before the clock runs: so many records for each partition that nearly all have a file. */
const warmUpRecords = 8;

export type Spread = Pick<TopicShape, 'partitions' | 'flush'>;

export async function saturate(ours: LoadCluster, spread: Spread): Promise<RoundResult> {
  const count = Math.floor(roundBytes / valueBytes);
  const how = { form: 'writer', isSaturated: true, inFlight: inFlightBytes, acks: 'all' } as const;
  // Let go after the warm-up, which takes the longer the more files it makes: it is as warm for everybody.
  await using held = await HeldMemory.take(ours.cluster.directory, 3 * roundBytes);
  return await ours.withTopic({ ...spread, valueBytes }, (topic) => {
    const request = { ...topic, kind: 'produce', count, ...how, isKeyed: true } as const;
    return ours.produce(request, warmUpRecords * spread.partitions, () => held.letGoAsUsed());
  });
}

/** What is told of a round. */
export function figuresOf(result: RoundResult): Record<string, number> {
  return {
    MB_per_s: result.megabytesPerSecond,
    p99_ms: result.latency?.p99 ?? Number.NaN,
    cpu_s_per_GB_nodes: result.nodesCpuPerGB,
    cpu_s_per_GB_client: result.clientCpuPerGB,
  };
}
