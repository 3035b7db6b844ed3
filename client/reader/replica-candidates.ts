/** The replicas of a partition as the metadata shows them to one reader. */
import type { Partition } from '../../proto/generated/highwater/v1/metadata.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { addressOf, type ClusterView } from '../metadata/cluster-view.ts';
import { chooseReplica, type ReadFrom, type ReplicaCandidate } from './core/replica-choice.ts';
import type { PartitionCursor } from './partition-cursor.ts';
import { askedOf, type PartitionReadsOptions } from './partition-reads-options.ts';
import type { ReaderOptions } from './reader-options.ts';

type AddressedReplica = ReplicaCandidate & { readonly address: string };

/** Whom to ask at present; undefined while there is nobody. */
export function replicaFor(
  cursor: PartitionCursor,
  options: PartitionReadsOptions,
): AddressedReplica | undefined {
  const { parts, rack } = options;
  const candidates = candidatesFor(cursor, parts.metadata.view, parts.runtime.clock.now());
  const chosen = chooseReplica(candidates, {
    readFrom: askedOf(options),
    rack,
    drawn: cursor.drawn,
  });
  return candidates.find((one) => one.nodeId === chosen?.nodeId);
}

/** Those whose brokers are known, with what this cursor has met of them. */
function candidatesFor(
  cursor: PartitionCursor,
  view: ClusterView,
  nowMs: number,
): AddressedReplica[] {
  const found = partitionOf(cursor, view);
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
      isAvoided: (cursor.avoided.get(nodeId) ?? Number.NEGATIVE_INFINITY) > nowMs,
    };
  });
}

/** True if the broker that is read from is still a right one: any that is live and in sync is near enough. */
export function mayStay(cursor: PartitionCursor, view: ClusterView, readFrom: ReadFrom): boolean {
  const nodeId = cursor.connection?.nodeId;
  if (nodeId === undefined) return false;
  if (readFrom === 'nearest') return isServing(cursor, view, nodeId);
  return nodeId === (readFrom === 'leader' ? partitionOf(cursor, view)?.leader : readFrom);
}

/**
 * A replica in the rack that has come into sync between two views. That alone is a reason to go back there: one that
 * the metadata showed as well all along would fail this reader again.
 */
export function newlyNear(
  cursor: PartitionCursor,
  { before, view }: { readonly before: ClusterView; readonly view: ClusterView },
  rack: string,
): NodeId | undefined {
  return partitionOf(cursor, view)?.isr.find(
    (nodeId) =>
      view.brokers.get(nodeId)?.rack === rack &&
      isServing(cursor, view, nodeId) &&
      !isServing(cursor, before, nodeId),
  );
}

function isServing(cursor: PartitionCursor, view: ClusterView, nodeId: NodeId): boolean {
  const isLive = view.brokers.get(nodeId)?.fenced === false;
  return isLive && partitionOf(cursor, view)?.isr.includes(nodeId) === true;
}

function partitionOf(
  { topic, partition }: PartitionCursor,
  view: ClusterView,
): Partition | undefined {
  return view.topicsById.get(topic.topicId)?.partitions[partition];
}

/** All that the metadata says of who can be asked: while it stays the same, so does what is answered. */
export function knownOf(cursor: PartitionCursor, view: ClusterView): string {
  const found = partitionOf(cursor, view);
  const brokers = (found?.replicas ?? []).map((nodeId) => {
    const broker = view.brokers.get(nodeId);
    if (broker === undefined) return nodeId;
    return `${nodeId} ${addressOf(broker)} ${broker.brokerEpoch} ${broker.fenced}`;
  });
  return [found?.leader, found?.leaderEpoch, found?.partitionEpoch, ...brokers].join();
}

/** Those of a reader's partitions that have no leader and are not received to their end; before it starts it has no cursors. */
export function leaderless(
  view: ClusterView,
  { topic, partition: only }: ReaderOptions,
  cursors: readonly PartitionCursor[],
): number[] {
  const done = new Set(cursors.filter(({ isDone }) => isDone).map(({ partition }) => partition));
  return (view.topicsByName.get(topic)?.partitions ?? [])
    .filter(({ leader, partition }) => leader === undefined && !done.has(partition))
    .map(({ partition }) => partition)
    .filter((partition) => only === undefined || partition === only);
}
