/** Who may do what in a partition, as the image says: read alike by controllers, brokers and clients. */
import type { PartitionState } from '../generated/highwater/metadata/v1/records.ts';
import type { NodeId } from '../model/ids.ts';
import type { LeaderEpoch } from '../model/offset.ts';
import type { HostedPartition, MetadataImage, TopicImage } from './image.ts';
import { minimumOf, semiSyncWanted } from './partition-fault.ts';

/** True if the broker is registered and neither fenced nor on its way down. */
export function isServing(image: Pick<MetadataImage, 'brokers'>, node: NodeId): boolean {
  return image.brokers.get(node)?.state === 'active';
}

/** True if the broker serves, and is neither drained nor to be removed. */
export function isStaying(image: Pick<MetadataImage, 'brokers'>, node: NodeId): boolean {
  const broker = image.brokers.get(node);
  return broker?.state === 'active' && broker.intent === 'serve';
}

/**
 * True if the replica may be added to the in-sync set (rule B3.3). A reassignment that has caught up
 * lets those that it removes no longer in, unless it has to keep them.
 */
export function mayJoinIsr(
  image: Pick<MetadataImage, 'brokers'>,
  { topic, partition }: HostedPartition,
  node: NodeId,
): boolean {
  if (!isServing(image, node)) return false;
  return !isLeaving(partition, node) || needsLeaving(topic, partition);
}

/**
 * True if too few are in sync without those that a reassignment removes: fewer than the minimum, or than the k
 * that it takes to settle a semi-sync member among them (rule 6.5).
 */
export function needsLeaving(topic: Pick<TopicImage, 'settings'>, state: PartitionState): boolean {
  const { isr, removing, semiSyncMembers } = state;
  const kept = isr.filter((node) => !removing.includes(node)).length;
  const isUnsettled = removing.some((node) => semiSyncMembers.includes(node));
  return kept < minimumOf(topic, state) || (isUnsettled && kept < semiSyncWanted(topic, state));
}

/** Who is to hold the partition when its reassignment is done, the preferred leader first. */
export function stayingReplicas({
  replicas,
  removing,
}: Pick<PartitionState, 'replicas' | 'removing'>): readonly NodeId[] {
  return replicas.filter((node) => !removing.includes(node));
}

/** True if a running reassignment has nothing more to add and drops this replica. */
export function isLeaving(state: PartitionState, node: NodeId): boolean {
  return state.adding.length === 0 && state.removing.includes(node);
}

/**
 * True if the broker is a good choice as a leader: it serves, and is to go on serving. While a reassignment
 * grows, those that it will drop are replicas like the others.
 */
export function mayBePlannedLeader(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
  node: NodeId,
): boolean {
  return isStaying(image, node) && !isLeaving(state, node);
}

/**
 * True if the node leads, or may be elected between two leaders: a hand-over may end with it again (rule 6.5), and so may
 * the round in which it gives way, where it is only eligible (rule B3.20).
 */
export function mayKeepLead(
  { leader, isr, elr }: Pick<PartitionState, 'leader' | 'isr' | 'elr'>,
  node: NodeId,
  isFenced: boolean,
): boolean {
  if (leader !== undefined) return leader === node;
  return isr.includes(node) || (!isFenced && elr.includes(node));
}

/** Every change of leader passes through a moment without one. Those in sync run, and mostly suffice (rule 6.5). */
export function electsFromInSync({
  isr,
  semiSyncMembers,
  semiSyncReplicas,
}: PartitionState): boolean {
  const missing = semiSyncMembers.filter((node) => !isr.includes(node));
  return isr.length > 0 && (missing.length === 0 || missing.length < semiSyncReplicas);
}

/**
 * True if a log that is known to agree only up to this epoch has not followed the last unclean election: it may
 * hold records that were lost there, and lack what took their offsets.
 */
export function isFromBeforeLoss(epoch: number, uncleanEpoch: LeaderEpoch | undefined): boolean {
  return epoch < (uncleanEpoch ?? 0);
}
