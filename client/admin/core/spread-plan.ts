/**
 * Plans the reassignments that balance replica counts, bytes and preferred leaders across the active
 * brokers. The planner is a pure function, and planning again after applying a plan gives no further
 * moves.
 */
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';
import { balanceBytes } from './balance-bytes.ts';
import { balanceLeaders } from './balance-leaders.ts';
import { balanceReplicas } from './balance-replicas.ts';
import { Counts, createLayout, type DescribedCluster, isMoved, type Layout } from './layout.ts';

/** One reassignment in a {@link SpreadPlan}. */
export interface PlannedMove {
  /** Topic name. */
  readonly topic: string;
  /** Partition number. */
  readonly partition: PartitionNumber;
  /** The current replicas, preferred leader first. */
  readonly from: readonly NodeId[];
  /** The target replicas. If only the order differs from `from`, no data is copied. */
  readonly to: readonly NodeId[];
}

/** A broker's load before and after a {@link SpreadPlan}. */
export interface BrokerBalance {
  /** Node ID. */
  readonly nodeId: NodeId;
  /** False if the broker is fenced, degraded, drained or being removed. It then receives nothing. */
  readonly isServing: boolean;
  /** Current number of replicas. */
  readonly replicas: number;
  /** Number of replicas after the plan. */
  readonly replicasAfter: number;
  /** Current number of partitions for which the broker is the preferred leader. */
  readonly preferred: number;
  /** Number of preferred leaderships after the plan. */
  readonly preferredAfter: number;
  /** Current size of the replicas. Undefined if some sizes are unknown, so that none is weighed. */
  readonly bytes: number | undefined;
  /** Size of the replicas after the plan. */
  readonly bytesAfter: number | undefined;
}

/** The result of {@link Admin.planSpread}. */
export interface SpreadPlan {
  /** The reassignments to start. Those that copy data come first. */
  readonly moves: readonly PlannedMove[];
  /** The effect on each broker. */
  readonly brokers: readonly BrokerBalance[];
  /** Moves that are needed but impossible without a leader. Filled only when `moves` is empty. */
  readonly leaderless: readonly PlannedMove[];
}

export function planSpread(
  cluster: DescribedCluster,
  ignoreSizes = false,
): Omit<SpreadPlan, 'leaderless'> {
  const before = createLayout(cluster);
  const after = createLayout(cluster);
  // A broker whose sizes are unknown would look empty.
  const hasSizes = cluster.topics
    .flat()
    .every(({ canMove, bytes }) => !canMove || bytes !== undefined);
  balanceReplicas(after);
  // An exchange of replicas may lift a rack constraint on the counts, so balance those again.
  if (hasSizes && !ignoreSizes) while (balanceBytes(after)) balanceReplicas(after);
  balanceLeaders(after);
  balanceSuccessors(after);
  const moves = collectMoves(after);
  return {
    moves: [...moves.filter(copiesData), ...moves.filter((move) => !copiesData(move))],
    brokers: cluster.brokers.map(({ nodeId, isServing }) => ({
      nodeId,
      isServing,
      replicas: before.replicas.get(nodeId),
      replicasAfter: after.replicas.get(nodeId),
      preferred: before.leaders.get(nodeId),
      preferredAfter: after.leaders.get(nodeId),
      bytes: hasSizes ? before.bytes.get(nodeId) : undefined,
      bytesAfter: hasSizes ? after.bytes.get(nodeId) : undefined,
    })),
  };
}

/** Whether the move adds a replica, as opposed to only reordering. */
export function copiesData({ from, to }: Pick<PlannedMove, 'from' | 'to'>): boolean {
  return to.some((nodeId) => !from.includes(nodeId));
}

function collectMoves({ topics }: Layout): PlannedMove[] {
  return topics
    .flatMap(({ partitions }) => partitions)
    .filter(isMoved)
    .map(({ described: { topic, partition, replicas: from }, replicas: to }) => ({
      topic,
      partition,
      from,
      to,
    }));
}

/**
 * Chooses the second replica, which takes over if the preferred leader fails, so that a failed
 * broker's partitions spread over all the others. Only partitions that move anyway are reordered,
 * so that a balanced cluster gets an empty plan.
 */
function balanceSuccessors({ serving, topics }: Layout): void {
  const successorsByLeader = new Map<NodeId, Counts>();
  const inactiveRank = (nodeId: NodeId): number => (serving.includes(nodeId) ? 0 : 1);
  const all = topics.flatMap(({ partitions }) =>
    partitions.map((partition) => ({ partition, moves: isMoved(partition) })),
  );
  // Count the unchanged partitions first, so that the moving ones can compensate for them.
  all.sort((a, b) => Number(a.moves) - Number(b.moves));
  for (const { partition, moves } of all) {
    const [leader, ...followers] = partition.replicas;
    if (leader === undefined) continue;
    const successors = successorsByLeader.getOrInsertComputed(leader, () => new Counts());
    if (moves) {
      followers.sort(
        (a, b) => inactiveRank(a) - inactiveRank(b) || successors.get(a) - successors.get(b),
      );
      partition.replicas = [leader, ...followers];
    }
    if (followers[0] !== undefined) successors.add(followers[0], 1);
  }
}
