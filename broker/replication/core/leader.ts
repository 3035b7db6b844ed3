/**
 * The leader role: its start and end, its timers, and committed changes to its ISR.
 *
 * Invariants:
 * - A replica leads each epoch at most once.
 * - The high watermark and acknowledgements count only follower reports made in this epoch, at or
 *   above its start offset.
 * - Requests pending at step-down fail as `maybe-written` and are never completed in a later epoch
 *   (rules ack-all-at-watermark and step-down-fails-writes).
 */

import { sameMembers } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type Effect, emitEvent } from './effects.ts';
import type { ProposalResolved, TimerFired } from './inputs.ts';
import { awaitJoiners, endObsoleteWait } from './joining.ts';
import { updateLag } from './lag.ts';
import { maybeReportTransferReady } from './leadership-transfer.ts';
import {
  type CommittedIsr,
  isBelowMinIsr,
  isSidelinedIn,
  type PartitionMetadata,
} from './metadata.ts';
import {
  maybePropose,
  maybeRetryProposal,
  maybeShrinkIsr,
  pauseProposals,
  reaffirm,
} from './proposals.ts';
import type { Leader, ReplicaState } from './state.ts';
import { maybeVerify } from './verified-epoch.ts';
import { completeWaiters, expireWaiters, failAll, failQueue } from './waiters.ts';
import { advanceWatermark } from './watermark.ts';

/** Starts leading the metadata's epoch from the current log end offset. */
export function becomeLeader(
  state: ReplicaState,
  metadata: PartitionMetadata,
  effects: Effect[],
): void {
  invariant(metadata.leaderEpoch > state.forfeitedEpoch, 'a replica leads each epoch at most once');
  const { partitionEpoch, isr, semiSyncMembers, semiSyncReplicas } = metadata;
  const epochStart = state.log.logEndOffset;
  const role: Leader = {
    kind: 'leader',
    epoch: metadata.leaderEpoch,
    epochStart,
    nowMs: 0,
    servedMs: 0,
    followers: new Map(),
    neverOpened: metadata.replicas
      .map(({ nodeId }) => nodeId)
      .filter((node) => node !== state.self),
    lastRemovalEpoch: partitionEpoch,
    awaited: undefined,
    committed: { partitionEpoch, isr, semiSyncMembers, semiSyncReplicas },
    pending: undefined,
    semiSync: {
      acknowledgedEnd: epochStart,
      usedMs: 0,
      fallbackUntil: undefined,
      firstExpired: undefined,
    },
    waiting: { leader: [], semiSync: [], all: [] },
    soloAckEnd: epochStart,
    transfer: undefined,
    hasReportedReady: false,
    proposals: 0,
    proposeAfterMs: 0,
  };
  state.role = role;
  // An epoch is led once: a restart or a failed write forfeits it.
  state.forfeitedEpoch = metadata.leaderEpoch;
  effects.push({ kind: 'begin-epoch', epoch: role.epoch });
  emitEvent(effects, {
    event: 'became-leader',
    leaderEpoch: role.epoch,
    epochStart,
    watermark: state.highWatermark,
    isr,
  });
  maybeVerify(state, role.epoch, role.epochStart, effects);
  advance(state, role, effects);
}

/** Advances the high watermark and whatever waits on it, after a report, flush or ISR change. */
export function advance(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  endObsoleteWait(state, leader);
  advanceWatermark(state, leader, effects);
  completeWaiters(state, leader, effects);
  if (leader.transfer !== undefined) maybeReportTransferReady(state, leader, effects);
}

/** Stops leading. The log is left as it is; the next leader's history decides any truncation. */
export function stepDown(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { waiting } = leader;
  const unacknowledged = waiting.leader.length + waiting.semiSync.length + waiting.all.length;
  failAll(leader, 'LEADERSHIP_LOST', effects);
  for (const [follower, { stream, phase }] of leader.followers) {
    if (phase !== 'closed') effects.push({ kind: 'close-follower', follower, stream });
  }
  state.role = { kind: 'none' };
  emitEvent(effects, {
    event: 'stepped-down',
    leaderEpoch: leader.epoch,
    logEnd: state.log.logEndOffset,
    watermark: state.highWatermark,
    unacknowledged,
  });
}

/** Expires timeouts, updates follower lag and retries proposals. */
export function onTimer(state: ReplicaState, timer: TimerFired, effects: Effect[]): void {
  if (state.role.kind !== 'leader') return;
  const leader = state.role;
  leader.nowMs = timer.nowMs;
  // Time in which the leader itself was stalled does not count as follower lag (rule measuring-lag).
  leader.servedMs += timer.ableToServeMs;
  if (leader.transfer !== undefined && leader.transfer.deadlineMs <= timer.nowMs) {
    leader.transfer = undefined;
  }
  expireWaiters(state, leader, effects);
  updateLag(state, leader);
  if (awaitJoiners(state, leader)) advance(state, leader, effects);
  maybeRetryProposal(state, leader, effects);
  maybeShrinkIsr(state, leader, effects);
  maybePropose(state, leader, effects);
}

/** Losing the lease fails pending acks=leader requests, which no follower confirms (rule broker-leases). */
export function onLeaseChanged(state: ReplicaState, isHeld: boolean, effects: Effect[]): void {
  state.isLeaseHeld = isHeld;
  if (isHeld || state.role.kind !== 'leader') return;
  failQueue(state.role.waiting.leader, 'LEASE_LOST', effects);
}

/** False if the timer could change nothing, so that idle partitions cost no CPU. */
export function needsTimer(state: ReplicaState): boolean {
  if (state.role.kind !== 'leader') return false;
  const { waiting, pending, committed, followers, transfer, awaited } = state.role;
  if (waiting.leader.length + waiting.semiSync.length + waiting.all.length > 0) return true;
  if (pending !== undefined || transfer !== undefined || awaited !== undefined) return true;
  if (committed.semiSyncMembers.length > 0) return true;
  // A follower outside the ISR matters only while it has a stream and so might join.
  for (const [node, { phase, storedEnd }] of followers) {
    if (phase === 'closed' || committed.isr.includes(node)) continue;
    if (storedEnd !== state.log.logEndOffset || !isSidelinedIn(state.metadata, node)) return true;
  }
  for (const node of committed.isr) {
    if (node === state.self) continue;
    if (isSidelinedIn(state.metadata, node)) return true;
    const progress = followers.get(node);
    if (progress?.storedEnd !== state.log.logEndOffset || progress.phase === 'closed') return true;
  }
  return false;
}

/**
 * Handles the outcome of the pending ISR proposal.
 *
 * The maximal ISR must cover every set that is or may become committed. A definite rejection
 * therefore withdraws the proposal, but an unknown outcome does not (rule proposals-need-current-epochs).
 * An acceptance whose partition epoch is not newer than the known one is stale
 * (rule ignore-older-partition-epochs).
 */
export function onProposalResolved(
  state: ReplicaState,
  input: ProposalResolved,
  effects: Effect[],
): void {
  const leader = state.role;
  if (leader.kind !== 'leader' || input.leaderEpoch !== leader.epoch) return;
  const { pending, committed } = leader;
  if (pending === undefined || pending.proposal.proposal !== input.proposal) return;
  const { response } = input;
  if (response.kind === 'accepted') {
    // Metadata may already have delivered this change or a later one (rule ignore-older-partition-epochs).
    if (response.partitionEpoch <= committed.partitionEpoch) return;
    adoptCommitted(state, leader, response, effects);
    maybePropose(state, leader, effects);
    return advance(state, leader, effects);
  }
  pauseProposals(leader);
  if (response.kind === 'unknown') {
    pending.outcome = 'unknown';
  } else if (response.partitionEpoch > committed.partitionEpoch) {
    // The controller is ahead, perhaps by an earlier attempt of this very change.
    pending.outcome = 'outdated';
  } else if (pending.isUncertain) {
    reaffirm(state, leader, effects);
  } else {
    leader.pending = undefined;
    advance(state, leader, effects);
  }
}

/** Adopts the sets of a newer partition epoch. No older proposal can be committed after it. */
export function adoptCommitted(
  state: ReplicaState,
  leader: Leader,
  committed: CommittedIsr,
  effects: Effect[],
): void {
  const { partitionEpoch, isr, semiSyncMembers, semiSyncReplicas } = committed;
  const before = leader.committed;
  leader.committed = { partitionEpoch, isr, semiSyncMembers, semiSyncReplicas };
  leader.pending = undefined;
  // Transfers and reassignments raise the partition epoch without changing the sets.
  if (!sameMembers(before.isr, isr) || !sameMembers(before.semiSyncMembers, semiSyncMembers))
    emitEvent(effects, { event: 'isr-changed', isr, semiSyncMembers });
  if (isBelowMinIsr(state, leader)) {
    // The high watermark cannot advance below min ISR, so fail now, not by timeout (rule reject-below-min-isr).
    failQueue(leader.waiting.all, 'NOT_ENOUGH_REPLICAS_AFTER_APPEND', effects);
  }
}
