/**
 * Queries about a partition's replicas: its min ISR, and which replicas may join the ISR or lead.
 * Controllers, brokers and clients share them so that they agree.
 */
import type { PartitionState } from '../generated/highwater/metadata/v1/records.ts';
import type { NodeId } from '../model/ids.ts';
import type { LeaderEpoch } from '../model/offset.ts';
import { effectiveMinIsr, effectiveSemiSyncReplicas } from '../model/settings/topic-settings.ts';
import type { HostedPartition, MetadataImage, TopicImage } from './image.ts';
import { colocatedReplicas, countMachines } from './machines.ts';

/**
 * Returns the partition's effective min ISR. During a reassignment it is based on the smaller of
 * the old and new replica sets, so that growing from one replica does not block writes.
 */
export function partitionMinIsr(
  topic: Pick<TopicImage, 'settings'>,
  state: PartitionState,
): number {
  return effectiveMinIsr(topic.settings, stableReplicaCount(state));
}

/** Returns k, the number of replicas that a semi-sync write needs. 0 disables semi-sync. */
export function partitionSemiSyncReplicas(
  topic: Pick<TopicImage, 'settings'>,
  state: PartitionState,
): number {
  return effectiveSemiSyncReplicas(topic.settings, stableReplicaCount(state));
}

/** Returns how many in-sync replicas the partition needs to accept writes at every acks level. */
export function copiesForWrites({ topic, partition }: HostedPartition): number {
  return Math.max(partitionMinIsr(topic, partition), partitionSemiSyncReplicas(topic, partition));
}

type Assignment = Pick<PartitionState, 'replicas' | 'adding' | 'removing'>;

/** Replicas that a reassignment is still adding do not count as missing. */
export function isUnderReplicated(state: Assignment & Pick<PartitionState, 'isr'>): boolean {
  return state.isr.length < stableReplicaCount(state);
}

/** Whether two replicas share a machine, not counting those that a reassignment removes. */
export function isColocated(
  { brokers }: Pick<MetadataImage, 'brokers'>,
  state: Assignment,
): boolean {
  return colocatedReplicas(brokers, targetReplicas(state)).length > 0;
}

export function isReassigning({
  adding,
  removing,
}: Pick<Assignment, 'adding' | 'removing'>): boolean {
  return adding.length + removing.length > 0;
}

/** The size of the old or the new replica set, whichever is smaller. */
export function stableReplicaCount({ replicas, adding, removing }: Assignment): number {
  return replicas.length - Math.max(adding.length, removing.length);
}

/** Whether the broker is registered and neither fenced nor stopping. */
export function isServing(image: Pick<MetadataImage, 'brokers'>, node: NodeId): boolean {
  return image.brokers.get(node)?.state === 'active';
}

/** Whether the broker is active and is not being drained or removed. */
export function isStaying(image: Pick<MetadataImage, 'brokers'>, node: NodeId): boolean {
  const broker = image.brokers.get(node);
  return broker?.state === 'active' && broker.intent === 'serve';
}

/** Whether the cluster routes around the broker, because it is slow, full, flapping or restarting. */
export function isDegraded(image: Pick<MetadataImage, 'brokers'>, node: NodeId): boolean {
  return image.brokers.get(node)?.degradation !== undefined;
}

/** Whether the broker is degraded for a cause that matters in an ISR. A flapping one only loses leadership. */
export function delaysWrites(image: Pick<MetadataImage, 'brokers'>, node: NodeId): boolean {
  const cause = image.brokers.get(node)?.degradation?.cause;
  return cause === 'slow-disk' || cause === 'full-disk' || cause === 'restarting';
}

/**
 * Whether the replica should stay out of the ISR, because its broker delays writes and the partition
 * can do without it. That takes max(min ISR, k, 2) healthy in-sync copies on different machines,
 * one of which may lead. A sidelined replica keeps replicating, and rejoins when this turns false.
 * A replica that a reassignment adds must join once, or the reassignment would never finish.
 */
export function isSidelined(
  image: Pick<MetadataImage, 'brokers'>,
  { topic, partition }: HostedPartition,
  node: NodeId,
): boolean {
  if (!delaysWrites(image, node) || partition.adding.includes(node)) return false;
  const healthy = partition.isr.filter(
    (other) => isServing(image, other) && !isDegraded(image, other) && !isLeaving(partition, other),
  );
  const needed = Math.max(copiesForWrites({ topic, partition }), 2);
  return (
    countMachines(image.brokers, healthy) >= needed &&
    healthy.some((other) => isStaying(image, other))
  );
}

/**
 * Whether the replica may be added to the ISR (rule reject-ineligible-members). Once a reassignment's new
 * replicas have caught up, the ones being removed may rejoin only if they are still needed.
 */
export function mayJoinIsr(
  image: Pick<MetadataImage, 'brokers'>,
  { topic, partition }: HostedPartition,
  node: NodeId,
): boolean {
  if (!isServing(image, node)) return false;
  return !isLeaving(partition, node) || needsOutgoingReplicas(topic, partition);
}

/**
 * Whether the ISR would be too small without the replicas that a reassignment removes: below min
 * ISR, or below the k replicas needed to release one of them from the semi-sync set (rule elections-compare-logs).
 */
export function needsOutgoingReplicas(
  topic: Pick<TopicImage, 'settings'>,
  state: PartitionState,
): boolean {
  const { isr, removing, semiSyncMembers } = state;
  const kept = isr.filter((node) => !removing.includes(node)).length;
  const isUnsettled = removing.some((node) => semiSyncMembers.includes(node));
  return (
    kept < partitionMinIsr(topic, state) ||
    (isUnsettled && kept < partitionSemiSyncReplicas(topic, state))
  );
}

/** Returns the replicas that remain after any reassignment, with the preferred leader first. */
export function targetReplicas({
  replicas,
  removing,
}: Pick<PartitionState, 'replicas' | 'removing'>): readonly NodeId[] {
  return replicas.filter((node) => !removing.includes(node));
}

/** Whether a reassignment has finished adding replicas and is now removing this one. */
export function isLeaving(state: PartitionState, node: NodeId): boolean {
  return state.adding.length === 0 && state.removing.includes(node);
}

/**
 * Whether leadership may be transferred to this replica. Replicas that a reassignment will remove
 * still qualify while it is adding others.
 */
export function mayReceiveLeadership(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
  node: NodeId,
): boolean {
  return isStaying(image, node) && !isLeaving(state, node);
}

/**
 * Whether the node is the leader or could win the election in progress. The old leader can win
 * again after a transfer (rule elections-compare-logs), or from the ELR after it has yielded
 * (rule isolated-leader-yields).
 */
export function mayRemainLeader(
  { leader, isr, elr }: Pick<PartitionState, 'leader' | 'isr' | 'elr'>,
  node: NodeId,
  isFenced: boolean,
): boolean {
  if (leader !== undefined) return leader === node;
  return isr.includes(node) || (!isFenced && elr.includes(node));
}

/**
 * Whether reports from the ISR alone can decide an election (rule elections-compare-logs). If so, a leaderless
 * partition is only between leaders, because ISR members are alive.
 */
export function canElectFromIsr({
  isr,
  semiSyncMembers,
  semiSyncReplicas,
}: PartitionState): boolean {
  const missing = semiSyncMembers.filter((node) => !isr.includes(node));
  return isr.length > 0 && (missing.length === 0 || missing.length < semiSyncReplicas);
}

/**
 * Whether a log verified only up to `epoch` predates the last unclean election. It may then hold
 * records that were lost in that election, at offsets that have since been reused.
 */
export function predatesUncleanElection(
  epoch: number,
  uncleanEpoch: LeaderEpoch | undefined,
): boolean {
  return epoch < (uncleanEpoch ?? 0);
}
