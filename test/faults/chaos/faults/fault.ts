/** The fault interface and the helpers that faults share. */

import type { Client, PartitionInfo } from '../../../../client/index.ts';
import { until } from '../../../../tools/testing/cluster-view.ts';
import type { ProcessCluster } from '../../../../tools/testing/process-cluster.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { oneOf } from '../../fuzz/random.ts';

export interface FaultContext {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly random: SeededRandom;
  /** ID of the target node. */
  readonly node: number;
  readonly durationMs: number;
  readonly stats: FaultStats;
  readonly log: (line: string) => void;
}

/** Reported at the end of a run, to show that the faults had an effect. */
export interface FaultStats {
  /** Processes that were ended by SIGKILL. */
  kills: number;
  /** Processes that exited because of a disk fault. */
  diskExits: number;
  /** Disk operations that were delayed or failed. */
  diskOperationsHit: number;
  /** Files corrupted, truncated or deleted. */
  filesCorrupted: number;
  /** How often each variant of a fault took effect. */
  readonly reached: Map<string, number>;
}

export function reach({ reached }: FaultStats, variant: string): void {
  reached.set(variant, (reached.get(variant) ?? 0) + 1);
}

/** Chooses among the variants that have taken effect least often, so that a run soon reaches all. */
export function leastReached<Variant extends string>(
  { stats, random }: FaultContext,
  variants: readonly Variant[],
): Variant {
  const count = (variant: string): number => stats.reached.get(variant) ?? 0;
  const least = Math.min(...variants.map(count));
  return oneOf(
    random,
    variants.filter((variant) => count(variant) === least),
  );
}

export interface Fault {
  /** Relative probability of being chosen. */
  readonly weight: number;
  /** The cluster must be healthy before this fault and must recover before the next one. */
  readonly needsHealthyCluster?: boolean;
  /** The variants that a long run must reach, because only it tries them on real processes. */
  readonly required?: readonly string[];
  /** Injects the fault and lifts it. The cluster may still be recovering when this resolves. */
  readonly run: (context: FaultContext) => Promise<void>;
}

export function othersThan(cluster: ProcessCluster, id: number): number[] {
  return cluster.nodes.map((node) => node.id).filter((other) => other !== id);
}

export const replicationFactor = 3;
/** Generous, so that a busy machine does not fail the run. */
export const recoveryTimeoutMs = 180_000;

/** Waits until every partition has a leader, a full ISR and no reassignment in progress, and none is on `withoutNode`. */
export async function waitUntilHealthy(client: Client, withoutNode = 0): Promise<void> {
  await until(
    async () => {
      const topics = await client.admin.listTopics({ timeoutMs: 2_000 });
      const infos = await Promise.all(
        topics.map(({ name }) => client.admin.describeTopic(name, { timeoutMs: 2_000 })),
      );
      return infos.flatMap(({ partitions }) => partitions);
    },
    (partitions) =>
      partitions.every((info) => isHealthy(info) && !info.replicas.includes(withoutNode)),
    'every partition to have a leader and a full ISR',
    recoveryTimeoutMs,
  );
}

function isHealthy({ leader, isr, replicas }: PartitionInfo): boolean {
  const isInPlace = replicas.length === replicationFactor && isr.length === replicationFactor;
  return leader !== undefined && isInPlace && replicas.every((node) => isr.includes(node));
}
