/** Queries on the cached metadata that `Fetcher` uses to choose and change replicas. */
import type { Partition } from '../../proto/generated/highwater/v1/metadata.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { addressOf, type ClusterView } from '../metadata/cluster-view.ts';
import type { ReadFrom, ReplicaCandidate } from './core/replica-choice.ts';
import type { PartitionCursor } from './partition-cursor.ts';

export type AddressedReplica = ReplicaCandidate & { readonly address: string };

/** Lists the replicas on known brokers. `avoided` maps brokers to when their penalty ends. */
export function listCandidates(
  cursor: PartitionCursor,
  avoided: ReadonlyMap<NodeId, number>,
  view: ClusterView,
  nowMs: number,
): AddressedReplica[] {
  const found = findPartition(cursor, view);
  return (found?.replicas ?? []).flatMap((nodeId) => {
    const broker = view.brokers.get(nodeId);
    if (broker === undefined) return [];
    return {
      nodeId,
      address: addressOf(broker),
      rack: broker.rack,
      isLeader: found?.leader === nodeId,
      isInSync: found?.isr.includes(nodeId) === true,
      isLive: !broker.fenced,
      isAvoided: (avoided.get(nodeId) ?? Number.NEGATIVE_INFINITY) > nowMs,
    };
  });
}

/** Whether to keep fetching from a replica. For `nearest`, any live in-sync replica will do. */
export function canKeepReplica(
  cursor: PartitionCursor,
  nodeId: NodeId,
  view: ClusterView,
  readFrom: ReadFrom,
): boolean {
  if (readFrom === 'nearest') return isServing(cursor, view, nodeId);
  return nodeId === (readFrom === 'leader' ? findPartition(cursor, view)?.leader : readFrom);
}

/**
 * Finds a replica in the rack that became live and in sync with this update. Only such a change
 * justifies moving back: a replica that looked healthy all along would fail this reader again.
 */
export function findRecoveredRackReplica(
  cursor: PartitionCursor,
  { before, view }: { readonly before: ClusterView; readonly view: ClusterView },
  rack: string,
): NodeId | undefined {
  return findPartition(cursor, view)?.isr.find(
    (nodeId) =>
      view.brokers.get(nodeId)?.rack === rack &&
      isServing(cursor, view, nodeId) &&
      !isServing(cursor, before, nodeId),
  );
}

function isServing(cursor: PartitionCursor, view: ClusterView, nodeId: NodeId): boolean {
  const isLive = view.brokers.get(nodeId)?.fenced === false;
  return isLive && findPartition(cursor, view)?.isr.includes(nodeId) === true;
}

function findPartition(
  { topic, partition }: PartitionCursor,
  view: ClusterView,
): Partition | undefined {
  return view.topicsById.get(topic.topicId)?.partitions[partition];
}

/**
 * Summarizes a partition's leadership and brokers, to detect updates that justify an early retry.
 */
export function routingFingerprint(cursor: PartitionCursor, view: ClusterView): string {
  const found = findPartition(cursor, view);
  const brokers = (found?.replicas ?? []).map((nodeId) => {
    const broker = view.brokers.get(nodeId);
    if (broker === undefined) return nodeId;
    return `${nodeId} ${addressOf(broker)} ${broker.brokerEpoch} ${broker.fenced}`;
  });
  return [found?.leader, found?.leaderEpoch, found?.partitionEpoch, ...brokers].join();
}
