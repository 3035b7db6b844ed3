/**
 * Validates partition states (rule replica-sets-agree) and the transitions between them
 * (rule one-leader-per-epoch).
 *
 * The controller should only produce valid states. Replay checks them again, because one wrong
 * replica set from a controller bug can lose data later.
 */
import type { PartitionState } from '../generated/highwater/metadata/v1/records.ts';
import type { NodeId } from '../model/ids.ts';
import { limits } from '../model/limits/limits.ts';
import { partitionMinIsr } from './eligibility.ts';
import type { MetadataImage, TopicImage } from './image.ts';

/** Returns a description of the first invariant that `state` violates, if any. */
export function validatePartitionState(
  image: Pick<MetadataImage, 'brokers'>,
  topic: Pick<TopicImage, 'settings'>,
  state: PartitionState,
): string | undefined {
  return (
    validateReplicas(image, state) ??
    validateIsr(image, topic, state) ??
    validateLeader(state) ??
    validateSemiSync(state)
  );
}

/** Returns a description of why the transition is invalid, if it is. */
export function validateTransition(
  kind: 'partitionChanged' | 'electionStarted' | 'partitionElected',
  before: PartitionState,
  after: PartitionState,
): string | undefined {
  if (after.partitionEpoch !== before.partitionEpoch + 1) {
    return `partition epoch ${after.partitionEpoch} does not follow ${before.partitionEpoch}`;
  }
  if (kind === 'electionStarted') {
    if (after.leaderEpoch !== before.leaderEpoch + 1) {
      return `the election's leader epoch ${after.leaderEpoch} does not follow epoch ${before.leaderEpoch}`;
    }
    if (after.leader !== undefined) return 'an election must start without a leader';
    return validateUncleanEpoch(before, after);
  }
  if (after.leaderEpoch !== before.leaderEpoch) {
    return `the leader epoch changed from ${before.leaderEpoch} to ${after.leaderEpoch} without starting an election`;
  }
  if (kind === 'partitionChanged') {
    if (after.leader !== before.leader) return 'the leader changed without an election';
    return validateUncleanEpoch(before, after);
  }
  if (before.leader !== undefined) return `leader epoch ${before.leaderEpoch} already has a leader`;
  if (after.leader === undefined) return 'the election result has no leader';
  const isUnclean = after.uncleanEpoch === after.leaderEpoch;
  return isUnclean ? undefined : validateUncleanEpoch(before, after);
}

function validateUncleanEpoch(before: PartitionState, after: PartitionState): string | undefined {
  return after.uncleanEpoch === before.uncleanEpoch
    ? undefined
    : 'only an election may set the unclean epoch, and only to its own leader epoch';
}

function validateReplicas(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
): string | undefined {
  const { replicas, adding, removing } = state;
  if (replicas.length === 0 || replicas.length > limits.maxReplicationFactor) {
    return `the partition has ${replicas.length} replicas; expected 1 to ${limits.maxReplicationFactor}`;
  }
  if (hasDuplicates(replicas))
    return `replica list ${formatNodes(replicas)} contains a broker twice`;
  for (const node of replicas) {
    if (!image.brokers.has(node)) return `replica ${node} is not a registered broker`;
  }
  const error =
    validateSubset('ISR', state.isr, replicas) ??
    validateSubset('ELR', state.elr, replicas) ??
    validateSubset('last known ELR', state.lastKnownElr, replicas) ??
    validateSubset('semi-sync set', state.semiSyncMembers, replicas) ??
    validateSubset('adding set', adding, replicas) ??
    validateSubset('removing set', removing, replicas) ??
    validateSubset('suspect set', state.suspects, replicas);
  if (error !== undefined) return error;
  if (intersects(adding, removing)) return 'a replica is both added and removed';
  if (removing.length === replicas.length) return 'all replicas are removed';
  return undefined;
}

function validateIsr(
  image: Pick<MetadataImage, 'brokers'>,
  topic: Pick<TopicImage, 'settings'>,
  state: PartitionState,
): string | undefined {
  const { isr, elr, suspects } = state;
  for (const node of isr) {
    if (image.brokers.get(node)?.state === 'fenced')
      return `the ISR contains fenced broker ${node}`;
  }
  if (intersects(isr, elr)) return 'the ISR and ELR share a broker';
  if (intersects(isr, suspects) || intersects(elr, suspects))
    return 'the ISR or ELR contains a suspect replica';
  if (elr.length > 0 && isr.length >= partitionMinIsr(topic, state)) {
    return 'the ELR must be empty when the ISR meets min ISR';
  }
  return undefined;
}

function validateLeader(state: PartitionState): string | undefined {
  const { leader, successor, electionCause } = state;
  if (leader !== undefined && !state.isr.includes(leader))
    return `leader ${leader} is not in the ISR`;
  if ((leader === undefined) !== (electionCause !== 'unspecified')) {
    return 'an election purpose must be set if and only if the partition has no leader';
  }
  if (successor !== undefined && !state.replicas.includes(successor)) {
    return `successor ${successor} is not a replica`;
  }
  return successor !== undefined && successor === leader
    ? 'the transfer target is already the leader'
    : undefined;
}

function validateSemiSync(state: PartitionState): string | undefined {
  const { semiSyncMembers, semiSyncReplicas } = state;
  if ((semiSyncMembers.length === 0) !== (semiSyncReplicas === 0)) {
    return 'the semi-sync replica count must be set if and only if there are semi-sync members';
  }
  return semiSyncReplicas > limits.maxReplicationFactor
    ? `the semi-sync replica count is ${semiSyncReplicas}; expected at most ${limits.maxReplicationFactor}`
    : undefined;
}

function validateSubset(
  name: string,
  nodes: readonly NodeId[],
  replicas: readonly NodeId[],
): string | undefined {
  if (nodes.length === 0 || nodes === replicas) return undefined;
  if (hasDuplicates(nodes)) return `the ${name} ${formatNodes(nodes)} contains a broker twice`;
  for (const node of nodes) {
    if (!replicas.includes(node))
      return `the ${name} contains broker ${node}, which is not a replica`;
  }
  return undefined;
}

function hasDuplicates(nodes: readonly NodeId[]): boolean {
  for (let i = 1; i < nodes.length; i++) {
    if (nodes.indexOf(nodes[i] as NodeId) !== i) return true;
  }
  return false;
}

function intersects(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  if (a.length === 0) return false;
  for (const node of b) if (a.includes(node)) return true;
  return false;
}

function formatNodes(nodes: readonly NodeId[]): string {
  return nodes.join(',');
}
