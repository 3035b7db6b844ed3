/**
 * Builds partition state transitions. Every decision goes through these functions, so the rules for
 * the ISR, ELR and related sets are in one place.
 *
 * Invariants:
 * 1. Each transition raises the partition epoch. Starting an election also raises the leader epoch
 *    (rule only-controller-elects).
 * 2. A replica that leaves an ISR below min ISR moves to the ELR, unless it is suspect
 *    (rules elr-below-min-isr and mark-suspects-first).
 * 3. Leaving the ISR does not remove a semi-sync member. The leader must settle the set first.
 *
 * Every record is also validated when it is applied. A decision that fails either check commits nothing.
 */

import { partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import type { HostedPartition, TopicImage } from '../../../proto/metadata/image.ts';
import {
  type ElectionCause,
  type MetadataRecord,
  type PartitionState,
  record,
} from '../../../proto/metadata/records.ts';
import type { NodeId, TopicId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { leaderEpoch, partitionEpoch } from '../../../proto/model/offset.ts';

/**
 * Applies `change` and raises the partition epoch. Also clears fields that no longer apply: the ELR
 * once min ISR is met, a successor that left the ISR, and those of a finished reassignment.
 */
export function nextState(
  topic: Pick<TopicImage, 'settings'>,
  state: PartitionState,
  change: Partial<Omit<PartitionState, 'partition' | 'partitionEpoch'>>,
): PartitionState {
  const next: { -readonly [Field in keyof PartitionState]: PartitionState[Field] } = {
    ...state,
    ...change,
  };
  next.partitionEpoch = partitionEpoch(state.partitionEpoch + 1);
  const hasMinIsr = next.isr.length >= partitionMinIsr(topic, next);
  if (hasMinIsr) {
    next.elr = noNodes;
    next.lastKnownElr = noNodes;
  }
  if (next.unconfirmed.length > 0) {
    // Joining the ISR, by catching up or by winning an election, confirms a replica's log.
    next.unconfirmed = next.unconfirmed.filter(
      (node) => !next.isr.includes(node) && countsInElections(next, node),
    );
  }
  if (next.adding.length + next.removing.length === 0) {
    next.formerReplicas = noNodes;
    next.isRepair = undefined;
  }
  const { successor, leader } = next;
  if (leader !== undefined && successor !== undefined && !next.isr.includes(successor)) {
    next.successor = undefined;
  }
  // Only an election, which compares the logs, may give up a replica that has every committed record.
  const isElection = state.leader === undefined && leader !== undefined;
  const isRemembered = (node: NodeId): boolean =>
    next.elr.includes(node) || next.suspects.includes(node) || !next.replicas.includes(node);
  invariant(
    isElection || hasMinIsr || without(state.isr, next.isr).every(isRemembered),
    'a replica that leaves an ISR below min ISR enters the ELR, unless it is suspect',
  );
  return next;
}

const noNodes: readonly NodeId[] = Object.freeze([]);

/** Whether an election may rely on this replica to hold acknowledged records. */
export function countsInElections(state: PartitionState, node: NodeId): boolean {
  return (
    state.isr.includes(node) || state.elr.includes(node) || state.semiSyncMembers.includes(node)
  );
}

type ReplicaSets = Pick<
  PartitionState,
  'isr' | 'elr' | 'lastKnownElr' | 'suspects' | 'semiSyncMembers'
>;

/** Returns the sets for a new ISR. {@link nextState} clears the ELR if min ISR is met. */
export function withIsr(state: PartitionState, isr: readonly NodeId[]): ReplicaSets {
  const added = without(isr, state.isr);
  const removed = without(state.isr, isr);
  return {
    isr,
    elr: without(union(state.elr, removed), isr),
    lastKnownElr: without(state.lastKnownElr, isr),
    // A replica that joins the ISR has caught up, so it is no longer suspect.
    suspects: without(state.suspects, added),
    // While semi-sync is in use, any ISR member may count towards an acknowledgement.
    semiSyncMembers: state.semiSyncMembers.length === 0 ? [] : union(state.semiSyncMembers, added),
  };
}

/**
 * Marks a replica as suspect and moves it from the ISR or ELR to the last known ELR, which the
 * partition waits for if no other replica is left (rule wait-for-former-members). A semi-sync member stays in that
 * set and counts as missing.
 */
export function withSuspect(state: PartitionState, node: NodeId): ReplicaSets {
  const sets = withIsr(state, without(state.isr, [node]));
  const wasMember = state.isr.includes(node) || state.elr.includes(node);
  return {
    ...sets,
    elr: without(sets.elr, [node]),
    lastKnownElr: wasMember ? union(sets.lastKnownElr, [node]) : sets.lastKnownElr,
    suspects: union(sets.suspects, [node]),
  };
}

/** Starts an election: raises the leader epoch and clears the leader (rule elections-compare-logs). */
export function withElection(
  state: PartitionState,
  purpose: Exclude<ElectionCause, 'unspecified'>,
): Pick<PartitionState, 'leader' | 'leaderEpoch' | 'electionCause' | 'successor'> {
  return {
    leader: undefined,
    leaderEpoch: leaderEpoch(state.leaderEpoch + 1),
    electionCause: purpose,
    successor: purpose === 'planned' ? state.successor : undefined,
  };
}

/** The record for a transition that keeps the leader and leader epoch. */
export function partitionChangedRecord(topicId: TopicId, state: PartitionState): MetadataRecord {
  return record('partitionChanged', { topicId, state });
}

export function electionStartedRecord(topicId: TopicId, state: PartitionState): MetadataRecord {
  return record('electionStarted', { topicId, state });
}

/** Formats a partition as `topic/number`. */
export function formatPartition({ topic, partition }: HostedPartition): string {
  return `${topic.name}/${partition.partition}`;
}

export function without(nodes: readonly NodeId[], excluded: readonly NodeId[]): readonly NodeId[] {
  return nodes.some((node) => excluded.includes(node))
    ? nodes.filter((node) => !excluded.includes(node))
    : nodes;
}

export function union(a: readonly NodeId[], b: readonly NodeId[]): readonly NodeId[] {
  const missing = b.filter((node) => !a.includes(node));
  return missing.length === 0 ? a : [...a, ...missing];
}
