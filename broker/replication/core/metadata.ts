import type { NodeId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch, LeaderEpoch, PartitionEpoch } from '../../../proto/model/offset.ts';

/** The committed ISR and semi-sync set, with the partition epoch used for compare-and-set. */
export interface CommittedIsr {
  /** Increases with each change to the partition. */
  readonly partitionEpoch: PartitionEpoch;
  /** It includes the leader, if there is one. */
  readonly isr: readonly NodeId[];
  /** Every replica that may hold a record acknowledged at `semi-sync`. Empty if that is unused. */
  readonly semiSyncMembers: readonly NodeId[];
  /** The k that elections use. May differ from `settings.semiSyncReplicas` until settled. */
  readonly semiSyncReplicas: number;
}

/** The committed metadata of one partition. A higher `partitionEpoch` supersedes a lower one. */
export interface PartitionMetadata extends CommittedIsr {
  /** Undefined while an election is open. Applying that fences the previous leader (rule elections-compare-logs). */
  readonly leader: NodeId | undefined;
  /** Increases with each election. */
  readonly leaderEpoch: LeaderEpoch;
  /** The assigned replicas in preference order. */
  readonly replicas: readonly ReplicaMetadata[];
  /**
   * Maps each replica that a reassignment has put beside another on one machine to that other
   * replica. Undefined if there is none.
   */
  readonly duplicates?: ReadonlyMap<NodeId, NodeId> | undefined;
  /**
   * The replicas on degraded disks, and whether `isr` can do without each. Undefined if there is
   * none.
   */
  readonly degraded?: ReadonlyMap<NodeId, 'sidelined' | 'needed'> | undefined;
  /**
   * The eligible leader replicas. Only a suspect or corrupt replica reads this. A leader cannot
   * know whether its copy is current, and relies on rule watermark-needs-min-isr instead.
   */
  readonly elr: readonly NodeId[];
  /** The epoch of the latest unclean election, which permits truncating committed records. */
  readonly uncleanEpoch: LeaderEpoch | undefined;
  readonly settings: PartitionSettings;
}

/** One assigned replica. */
export interface ReplicaMetadata {
  readonly nodeId: NodeId;
  /** The registered incarnation. Streams from an earlier one are rejected (rule reject-ineligible-members). */
  readonly brokerEpoch: BrokerEpoch;
  /** False if the replica may not join the ISR, as when its broker is fenced or shutting down. */
  readonly isEligible: boolean;
}

/** The topic settings that affect replication. */
export interface PartitionSettings {
  readonly minInsyncReplicas: number;
  /** The configured k: how many replicas must store a `semi-sync` write. 0 disables the level. */
  readonly semiSyncReplicas: number;
  readonly semiSyncTimeoutMs: number;
  readonly semiSyncOnTimeout: 'fail' | 'degrade';
  /** A follower that lags by more than this much serving time leaves the ISR. */
  readonly maxLagTimeMs: number;
  /** Replicas compact independently, so their logs can differ even below the high watermark. */
  readonly isCompacted?: boolean;
  /** Committed records are uploaded to a bucket; see `uploaded-log.ts`. */
  readonly isTiered?: boolean;
}

/**
 * Counts the replicas among `nodes` towards an acknowledgement. One that is moving within a machine
 * counts once, because losing the machine would lose both of its copies.
 */
export function countCopies(
  metadata: PartitionMetadata | undefined,
  nodes: readonly NodeId[],
): number {
  if (metadata?.duplicates === undefined) return nodes.length;
  const originals = new Set<NodeId>();
  for (const node of nodes) originals.add(metadata.duplicates.get(node) ?? node);
  return originals.size;
}

/** Whether the replica should stay out of the ISR, because its disk is degraded. */
export function isSidelinedIn(metadata: PartitionMetadata | undefined, node: NodeId): boolean {
  return metadata?.degraded?.get(node) === 'sidelined';
}

/** True while acks=all writes are rejected and the high watermark stands still. */
export function isBelowMinIsr(
  { metadata }: { readonly metadata: PartitionMetadata | undefined },
  { committed }: { readonly committed: CommittedIsr },
): boolean {
  return countCopies(metadata, committed.isr) < (metadata?.settings.minInsyncReplicas ?? 1);
}
