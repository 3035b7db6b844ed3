/** Derives a partition's health, offsets and replica roles for display. */
import type { PartitionRow } from '../../messages.ts';
import type { ClusterState, PartitionView, ReplicaProgress } from './cluster-state.ts';

export type Health = 'leaderless' | 'under-min-isr' | 'under-replicated' | 'in-sync';

export const healthWorstFirst: readonly Health[] = [
  'leaderless',
  'under-min-isr',
  'under-replicated',
  'in-sync',
];

export const healthLabels: Readonly<Record<Health, string>> = {
  leaderless: 'no leader',
  'under-min-isr': 'under min ISR',
  'under-replicated': 'under-replicated',
  'in-sync': 'in sync',
};

export function partitionHealth({ row }: PartitionView): Health {
  if (row.leader === null) return 'leaderless';
  if (row.isr.length < row.minInsyncReplicas) return 'under-min-isr';
  return row.isUnderReplicated ? 'under-replicated' : 'in-sync';
}

/**
 * Returns the leader's offsets, or those of the longest replica if the leader's are unavailable.
 */
export function partitionProgress({ row, replicas }: PartitionView): ReplicaProgress | undefined {
  const leading = row.leader === null ? undefined : replicas.get(row.leader);
  if (leading !== undefined) return leading;
  let best: ReplicaProgress | undefined;
  for (const node of row.replicas) {
    const replica = replicas.get(node);
    if (replica !== undefined && replica.logEnd > (best?.logEnd ?? -1)) best = replica;
  }
  return best;
}

/** Counts the records between the high watermark and the log end. */
export function uncommittedCount(view: PartitionView): number {
  const progress = partitionProgress(view);
  return progress === undefined ? 0 : Math.max(0, progress.logEnd - progress.watermark);
}

/** How many of the leader's records a follower has not stored yet. A leader is never behind. */
export function recordsBehind(view: PartitionView, node: number): number {
  const storedEnd = view.replicas.get(node)?.storedEnd;
  if (node === view.row.leader || storedEnd === undefined) return 0;
  return Math.max(0, (partitionProgress(view)?.logEnd ?? 0) - storedEnd);
}

export type ReplicaRole = 'leader' | 'in-sync' | 'eligible' | 'out';

export function replicaRole(
  { row }: { readonly row: Pick<PartitionRow, 'leader' | 'isr' | 'elr'> },
  node: number,
): ReplicaRole {
  if (row.leader === node) return 'leader';
  if (row.isr.includes(node)) return 'in-sync';
  return row.elr.includes(node) ? 'eligible' : 'out';
}

export const roleLabels: Readonly<Record<ReplicaRole, string>> = {
  leader: 'leader',
  'in-sync': 'in sync',
  eligible: 'eligible, out of sync',
  out: 'out of sync',
};

export function countHealth(partitions: readonly PartitionView[]): Record<Health, number> {
  const counts = { leaderless: 0, 'under-min-isr': 0, 'under-replicated': 0, 'in-sync': 0 };
  for (const view of partitions) counts[partitionHealth(view)]++;
  return counts;
}

/** Without a quorum nothing can fence a dead broker, so the metadata keeps looking healthy. */
export function hasQuorum({ revision, isStale, controller }: ClusterState): boolean {
  return revision > 0 && !isStale && controller !== null;
}
