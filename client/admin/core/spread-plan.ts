/**
 * What has to move for every serving broker to hold its share of the replicas and of the preferred
 * leaderships, within each topic and in all. A pure function of the described cluster: once its moves are
 * made, the next plan is empty.
 */
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';
import { evenDeputies } from './even-deputies.ts';
import { evenLeaders } from './even-leaders.ts';
import { evenReplicas } from './even-replicas.ts';
import { type DescribedCluster, isMoved, type Layout, layoutOf } from './layout.ts';

export interface PlannedMove {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** In preference order. */
  readonly from: readonly NodeId[];
  /** The same nodes in another order where only the preferred leader changes: nothing is copied then. */
  readonly to: readonly NodeId[];
}

/** What a broker holds, and will hold. */
export interface BrokerShare {
  readonly node: NodeId;
  /** Only who serves gets anything: neither fenced, nor drained, nor on its way out. */
  readonly isServing: boolean;
  readonly replicas: number;
  readonly replicasAfter: number;
  /** Partitions that prefer it as their leader. */
  readonly preferred: number;
  readonly preferredAfter: number;
}

export interface SpreadPlan {
  /** Those that copy records come first. */
  readonly moves: readonly PlannedMove[];
  readonly brokers: readonly BrokerShare[];
  /** Where there are no moves: those that are wanted all the same, of partitions without a leader. */
  readonly leaderless: readonly PlannedMove[];
}

export function planSpread(cluster: DescribedCluster): Omit<SpreadPlan, 'leaderless'> {
  const before = layoutOf(cluster);
  const after = layoutOf(cluster);
  evenReplicas(after);
  evenLeaders(after);
  evenDeputies(after);
  const moves = movesOf(after);
  return {
    moves: [...moves.filter(isCopy), ...moves.filter((move) => !isCopy(move))],
    brokers: cluster.brokers.map(({ node, isServing }) => ({
      node,
      isServing,
      replicas: before.replicas.of(node),
      replicasAfter: after.replicas.of(node),
      preferred: before.leaders.of(node),
      preferredAfter: after.leaders.of(node),
    })),
  };
}

/** Whether a broker gets a replica that it has not. */
export function isCopy({ from, to }: Pick<PlannedMove, 'from' | 'to'>): boolean {
  return to.some((node) => !from.includes(node));
}

function movesOf({ topics }: Layout): PlannedMove[] {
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
