/**
 * Decides which change to the ISR or the semi-sync set a leader proposes, one at a time.
 *
 * Invariants:
 * - A proposal names the epochs and incarnations it is based on, so that the controller can compare
 *   and set (rules proposals-need-current-epochs and reject-ineligible-members).
 * - A proposed ISR is part of the maximal ISR until the outcome is known (rule watermark-is-lowest-stored-end).
 * - A proposal with an unknown outcome is always retried or superseded.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, type Offset } from '../../../proto/model/offset.ts';
import { type Effect, emitEvent, type IsrProposal } from './effects.ts';
import { joiners } from './joining.ts';
import { lagMs, lastStored } from './lag.ts';
import { chooseYieldTarget } from './leadership-transfer.ts';
import { isSidelinedIn } from './metadata.ts';
import { nextSemiSyncChange } from './semi-sync.ts';
import type { Leader, PendingIsr, ReplicaState } from './state.ts';

/** The delay after a rejected or lost proposal. */
const retryDelayMs = 100;

/** Proposes the first that is due: an expansion, sidelining degraded members, a semi-sync change. */
export function maybePropose(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  if (leader.pending !== undefined || leader.nowMs < leader.proposeAfterMs) return;
  const { isr } = leader.committed;
  const added = joiners(state, leader);
  if (added.length > 0) {
    const { highWatermark } = state;
    emitEvent(effects, { event: 'isr-expand-proposed', added, watermark: highWatermark });
    return propose(state, leader, { kind: 'expand', isr: [...isr, ...added] }, effects);
  }
  const healthy = isrWithoutSidelined(state, leader);
  if (healthy !== undefined)
    return propose(state, leader, { kind: 'shrink', isr: healthy }, effects);
  const change = nextSemiSyncChange(state, leader);
  if (change !== undefined) propose(state, leader, { kind: change, isr }, effects);
}

/** Returns the ISR without its sidelined followers, if it has any and they may leave now. */
function isrWithoutSidelined(
  { metadata, self }: ReplicaState,
  { committed, followers }: Leader,
): readonly NodeId[] | undefined {
  if (metadata?.degraded === undefined) return undefined;
  // The metadata counted the copies in its own ISR, which a proposal may have shrunk since.
  if (metadata.partitionEpoch !== committed.partitionEpoch) return undefined;
  const kept = committed.isr.filter((node) => node === self || !isSidelinedIn(metadata, node));
  // A member without a stream may be dead and not fenced yet.
  const areConnected = kept.every(
    (node) => node === self || followers.get(node)?.phase === 'started',
  );
  return areConnected && kept.length < committed.isr.length ? kept : undefined;
}

/** Repeats the pending proposal if its outcome is unknown. */
export function maybeRetryProposal(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { pending } = leader;
  if (pending?.outcome !== 'unknown' || leader.nowMs < leader.proposeAfterMs) return;
  // Reuse the original incarnations and k. A member that has restarted since was never checked,
  // and neither was a higher k.
  const { isr: members, semiSyncReplicas } = pending.proposal;
  const isr = members.map(({ nodeId }) => nodeId);
  propose(state, leader, { kind: pending.kind, isr, members, semiSyncReplicas }, effects);
}

/** Proposes to remove the followers that lag by more than the limit (rule measuring-lag). */
export function maybeShrinkIsr(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  if (leader.pending !== undefined || leader.nowMs < leader.proposeAfterMs) return;
  const maxLagMs = state.metadata?.settings.maxLagTimeMs ?? Infinity;
  const { isr } = leader.committed;
  const removed = isr.filter(
    (node) => node !== state.self && lagMs(state, leader, node) > maxLagMs,
  );
  if (removed.length === 0) return;
  const details = removed.map((node) => ({
    storedEnd: lastStored(leader, node) ?? state.log.logStartOffset,
    lagMs: lagMs(state, leader, node),
  }));
  const logEndOffset = state.log.logEndOffset;
  emitEvent(effects, { event: 'isr-shrink-proposed', removed, logEnd: logEndOffset, details });
  const kept = isr.filter((node) => !removed.includes(node));
  propose(state, leader, { kind: 'shrink', isr: kept }, effects);
}

/** Proposes the committed ISR again, so that a new partition epoch voids any undecided attempt. */
export function reaffirm(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  propose(state, leader, { kind: 'reaffirm', isr: leader.committed.isr }, effects);
}

/** Delays the next proposal after a rejection or a missing response. */
export function pauseProposals(leader: Leader): void {
  leader.proposeAfterMs = leader.nowMs + retryDelayMs;
}

interface Change {
  readonly kind: PendingIsr['kind'];
  readonly isr: readonly NodeId[];
  /** The members with the incarnations of an earlier attempt. */
  readonly members?: IsrProposal['isr'];
  /** The k of an earlier attempt. */
  readonly semiSyncReplicas?: number;
}

function propose(state: ReplicaState, leader: Leader, change: Change, effects: Effect[]): void {
  const { committed, pending } = leader;
  leader.proposals++;
  const proposal: IsrProposal = {
    proposal: leader.proposals,
    leaderEpoch: leader.epoch,
    partitionEpoch: committed.partitionEpoch,
    leaderBrokerEpoch: state.brokerEpoch,
    isr:
      change.members ??
      change.isr.map((nodeId) => ({
        nodeId,
        brokerEpoch: memberBrokerEpoch(state, leader, nodeId),
      })),
    semiSync: isSemiSyncChange(change.kind) ? change.kind : 'keep',
    semiSyncReplicas: change.semiSyncReplicas ?? state.metadata?.settings.semiSyncReplicas ?? 0,
    offeredTo:
      change.kind === 'shrink' ? chooseYieldTarget(state, leader, change.isr, effects) : undefined,
  };
  // Undecided sets stay in the union: any of them may be the one that is committed.
  const before = pending?.maximalIsr ?? committed.isr;
  const added = change.isr.filter((node) => !before.includes(node));
  leader.pending = {
    kind: change.kind,
    proposal,
    maximalIsr: added.length === 0 ? before : [...before, ...added],
    removed: committed.isr.filter(
      (node) => !change.isr.includes(node) || pending?.removed.includes(node) === true,
    ),
    outcome: 'in-flight',
    isUncertain: pending !== undefined,
    mayClose: change.kind === 'close' || pending?.mayClose === true,
    mayYield: proposal.offeredTo !== undefined || pending?.mayYield === true,
    settlingReplicas: Math.max(
      pending?.settlingReplicas ?? 0,
      change.kind === 'settle' ? proposal.semiSyncReplicas : 0,
    ),
  };
  effects.push({ kind: 'propose', proposal });
}

/** The incarnation that a member's progress refers to: its stream's, else the registered one. */
function memberBrokerEpoch(
  state: ReplicaState,
  leader: Leader,
  node: NodeId,
): IsrProposal['leaderBrokerEpoch'] {
  if (node === state.self) return state.brokerEpoch;
  const progress = leader.followers.get(node);
  if (progress !== undefined) return progress.brokerEpoch;
  const replica = state.metadata?.replicas.find(({ nodeId }) => nodeId === node);
  return replica?.brokerEpoch ?? brokerEpoch(0);
}

function isSemiSyncChange(kind: PendingIsr['kind']): kind is 'open' | 'settle' | 'close' {
  return kind === 'open' || kind === 'settle' || kind === 'close';
}

/**
 * Explains an ISR change for the event journal. Lag figures go in `details`, not in `reason`, so
 * that the journal can group partitions that changed for the same reason.
 */
export interface ProposalReason {
  readonly reason: string;
  readonly details: ReadonlyMap<string, string>;
  /** The stored end of each replica being removed, where known. */
  readonly removedAt: ReadonlyMap<NodeId, Offset>;
}

/** Call this when the proposal is made. The result is empty if the ISR stays the same. */
export function proposalReason(state: ReplicaState, proposal: IsrProposal): ProposalReason {
  const { role, log } = state;
  const details = new Map<string, string>();
  const removedAt = new Map<NodeId, Offset>();
  if (role.kind !== 'leader') return { reason: '', details, removedAt };
  const proposed = new Set(proposal.isr.map(({ nodeId }) => nodeId));
  const { isr } = role.committed;
  const removed = isr.filter((node) => !proposed.has(node));
  const added = [...proposed].filter((node) => !isr.includes(node));
  for (const node of removed) {
    details.set(`behindMs.${node}`, String(Math.round(lagMs(state, role, node))));
    const stored = role.followers.get(node)?.storedEnd;
    if (stored === undefined) continue;
    details.set(`behindRecords.${node}`, String(Math.max(0, log.logEndOffset - stored)));
    removedAt.set(node, stored);
  }
  const areSidelined = removed.every((node) => isSidelinedIn(state.metadata, node));
  return {
    reason: [
      describeNodes(removed, areSidelined ? degraded : behind),
      describeNodes(added, caughtUp),
    ]
      .filter(Boolean)
      .join('; '),
    details,
    removedAt,
  };
}

const behind = ['has fallen behind', 'have fallen behind'] as const;
const degraded = ['is degraded', 'are degraded'] as const;
const caughtUp = ['has caught up', 'have caught up'] as const;

function describeNodes(
  nodes: readonly NodeId[],
  [singular, plural]: readonly [string, string],
): string {
  if (nodes.length === 0) return '';
  const names = nodes.toSorted((a, b) => a - b).join(' and ');
  return nodes.length === 1 ? `node ${names} ${singular}` : `nodes ${names} ${plural}`;
}
