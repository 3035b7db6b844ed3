/**
 * Explains why a reassignment, drain or removal is blocked, by applying the controller's rules to
 * the client's metadata.
 */
import type { LogDescription } from '../../proto/generated/highwater/v1/admin.ts';
import type { Partition } from '../../proto/generated/highwater/v1/metadata.ts';
import {
  isReassigning,
  mayRemainLeader,
  targetReplicas,
} from '../../proto/metadata/eligibility.ts';
import { mayHostReplica } from '../../proto/metadata/machines.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import {
  effectiveMinIsr,
  effectiveSemiSyncReplicas,
  readTopicSettings,
} from '../../proto/model/settings/topic-settings.ts';
import type { ClusterView, TopicView } from '../metadata/cluster-view.ts';

/** A replica that cannot currently be moved off a broker that is being removed. */
export interface BlockedReplica {
  /** Topic name. */
  readonly topic: string;
  /** Partition number. */
  readonly partition: number;
  /** The partition's current replicas. */
  readonly replicas: readonly number[];
  /**
   * Fenced nodes whose return would unblock the reassignment. If this is empty and there is no
   * `blockedReason`, the cluster has too few brokers.
   */
  readonly waitingFor: readonly number[];
  /** A human-readable description of any other blocker. */
  readonly blockedReason?: string | undefined;
}

/** A partition whose leadership cannot currently be transferred off a draining broker. */
export interface BlockedLeadership {
  /** Topic name. */
  readonly topic: string;
  /** Partition number. */
  readonly partition: number;
  /** The partition's current replicas. */
  readonly replicas: readonly number[];
  /** The in-sync replicas. */
  readonly isr: readonly number[];
}

/** What may block a reassignment, but is known only to the brokers. */
export interface Obstacles {
  readonly fullNodes: readonly NodeId[];
  /** The logs that leaders are verifying. */
  readonly verifying: ReadonlyMap<Partition, LogDescription>;
}

/** Returns the fenced nodes that block the partition's reassignment. */
export function fencedBlockers(
  { brokers }: ClusterView,
  topic: TopicView,
  partition: Partition,
): readonly NodeId[] {
  return awaitedReplicas(topic, partition).filter((node) => brokers.get(node)?.fenced !== false);
}

/** Returns the nodes among `fullNodes` that block the partition's reassignment. */
export function fullDiskBlockers(
  topic: TopicView,
  partition: Partition,
  fullNodes: readonly NodeId[],
): readonly NodeId[] {
  return awaitedReplicas(topic, partition).filter((node) => fullNodes.includes(node));
}

/**
 * Returns the replicas that a reassignment is waiting for:
 * - Without a leader, all replicas, since any of them might be needed for the election.
 * - While replicas are being added, those not yet in the ISR.
 * - After that, the lagging target replicas if too few are in sync to drop the old ones.
 */
export function awaitedReplicas(
  { config, defaults }: TopicView,
  partition: Partition,
): readonly NodeId[] {
  const { leader, replicas, adding, removing, isr } = partition;
  if (leader === undefined) return replicas;
  const behind = (nodes: readonly NodeId[]) => nodes.filter((node) => !isr.includes(node));
  if (adding.length > 0) return behind(adding);
  const staying = targetReplicas(partition);
  const inSync = staying.length - behind(staying).length;
  const settings = readTopicSettings(config, defaults);
  // The metadata does not show whether semi-sync is in use. Assume that it is: otherwise a
  // reassignment that keeps its leader would have completed on reaching min ISR.
  const isDroppingFollowers = removing.length > 0 && !removing.includes(leader);
  const semiSyncReplicas = isDroppingFollowers
    ? effectiveSemiSyncReplicas(settings, staying.length)
    : 0;
  const isEnough = inSync >= Math.max(effectiveMinIsr(settings, staying.length), semiSyncReplicas);
  return isEnough ? [] : behind(staying);
}

/** Describes a blocker other than a fenced node, as a phrase that follows the partition's name. */
export function describeBlocker(
  { brokers }: ClusterView,
  topic: TopicView,
  partition: Partition,
  { fullNodes, verifying }: Obstacles,
): string | undefined {
  const { leader, adding, removing } = partition;
  if (leader === undefined)
    return `has no leader; run "highwater cluster elect ${topic.name}/${partition.partition} --dry-run" to inspect its replicas`;
  if (!isReassigning(partition)) return undefined;
  if (verifying.get(partition)?.verification?.isDamaged) return describeDamage(topic, partition);
  const outOfSpace = fullDiskBlockers(topic, partition, fullNodes);
  if (outOfSpace.length > 0) return `is waiting for disk space on ${nodeList(outOfSpace)}`;
  if (adding.length > 0 || !removing.includes(leader)) return undefined;
  const successors = targetReplicas(partition).filter(
    (node) => brokers.get(node)?.fenced === false,
  );
  const areDrained =
    successors.length > 0 && successors.every((node) => brokers.get(node)?.draining);
  return areDrained
    ? `is waiting to transfer leadership to ${nodeList(successors, ', which is', ', which are')} drained`
    : undefined;
}

function describeDamage({ name }: TopicView, partition: Partition): string {
  const command = `highwater cluster reassign ${name}/${partition.partition} ${targetReplicas(partition).join(',')} --force`;
  return `has damaged records on node ${partition.leader} that no other replica has supplied, so no replica is deleted; "highwater cluster health" names them. To delete the other replicas anyway, run "${command}"`;
}

/** Lists the replicas that cannot leave `node`. Empty if the metadata lacks reassignment state. */
export function findBlockedReplicas(
  view: ClusterView,
  node: NodeId,
  obstacles: Obstacles = { fullNodes: [], verifying: new Map() },
): BlockedReplica[] {
  return [...view.topicsById.values()].flatMap((topic) =>
    topic.partitions
      .filter(({ replicas }) => replicas.includes(node))
      .flatMap((partition) => {
        const blockers = removalBlockers(view, topic, partition, node);
        const blockedReason = describeBlocker(view, topic, partition, obstacles);
        if (blockers === undefined && blockedReason === undefined) return [];
        const { partition: number, replicas } = partition;
        return [
          {
            topic: topic.name,
            partition: number,
            replicas,
            waitingFor: blockers ?? [],
            blockedReason,
          },
        ];
      }),
  );
}

/** Returns the fenced nodes that block a removal, or undefined if it can proceed. */
function removalBlockers(
  view: ClusterView,
  topic: TopicView,
  partition: Partition,
  leaving: NodeId,
): readonly NodeId[] | undefined {
  if (partition.leader === undefined) return fencedBlockers(view, topic, partition);
  if (isReassigning(partition)) {
    const blockers = fencedBlockers(view, topic, partition);
    return blockers.length === 0 ? undefined : blockers;
  }
  const staying = partition.replicas.filter((node) => node !== leaving);
  const others = [...view.brokers.values()].filter(
    ({ nodeId, draining }) =>
      !draining && nodeId !== leaving && mayHostReplica(view.brokers, staying, nodeId),
  );
  return others.some(({ fenced }) => !fenced) ? undefined : others.map(({ nodeId }) => nodeId);
}

/**
 * Lists the partitions that `node` leads or may regain, and that no other replica can take over.
 */
export function findBlockedLeaderships(
  { topicsById, brokers }: ClusterView,
  node: NodeId,
): BlockedLeadership[] {
  const mayLead = ({ adding, removing }: Partition, other: NodeId): boolean => {
    const broker = brokers.get(other);
    const isDropped = adding.length === 0 && removing.includes(other);
    return other !== node && broker?.fenced === false && !broker.draining && !isDropped;
  };
  return [...topicsById.values()].flatMap(({ name, partitions }) =>
    partitions
      .filter((state) => mayRemainLeader(state, node, brokers.get(node)?.fenced !== false))
      // Count leaderless partitions too: their election may wait forever for a dead broker.
      .filter(
        (state) => state.leader === undefined || !state.isr.some((other) => mayLead(state, other)),
      )
      .map(({ partition, replicas, isr }) => ({ topic: name, partition, replicas, isr })),
  );
}

/** Formats "node 2" or "nodes 2, 3", followed by the ending that agrees with it. */
export function nodeList(nodes: readonly number[], singularEnding = '', pluralEnding = ''): string {
  return nodes.length === 1
    ? `node ${nodes[0]}${singularEnding}`
    : `nodes ${nodes.join(', ')}${pluralEnding}`;
}
