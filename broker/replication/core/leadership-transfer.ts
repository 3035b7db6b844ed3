/**
 * The two ways in which a live leader gives up a partition.
 *
 * In a *planned transfer* (rule elections-compare-logs), the leader stops appending, waits until the successor has
 * stored everything, and notifies the controller, which only then starts the election. Nothing is
 * truncated, and the partition is leaderless for just one election.
 *
 * A leader *yields* (rule isolated-leader-yields) when it reaches the controllers but its followers cannot reach it.
 * No session expires in that case, so acks=all writes would fail for as long as the network
 * partition lasts. It yields only to a follower that has stored everything read or acknowledged at
 * any level, and its own election report still covers all of that.
 *
 * In both cases the leader acknowledges nothing on its own until it knows the outcome.
 */

import type { NodeId } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { type Effect, emitEvent } from './effects.ts';
import type { TransferRequested } from './inputs.ts';
import { lastStored } from './lag.ts';
import type { Leader, ReplicaState } from './state.ts';

/**
 * How much longer appends stay blocked once the successor is ready, so that the election can be
 * committed and arrive here. With one more record, this leader would win it again on every attempt.
 */
export const electionGraceMs = 2_000;

/**
 * The extension applies only if the successor took this long, which indicates slow links. Otherwise
 * the remaining time is ample, and more would only block writes when no controller responds.
 */
export const slowSuccessorMs = 200;

/** Starts a planned transfer. On a replica that is not the leader, the request is stale. */
export function onTransferRequested(
  state: ReplicaState,
  request: TransferRequested,
  effects: Effect[],
): void {
  const { role } = state;
  if (role.kind !== 'leader' || request.successor === state.self) return;
  const { successor, deadlineMs } = request;
  role.transfer = { successor, deadlineMs, sinceMs: role.servedMs, readyAt: undefined };
  maybeReportTransferReady(state, role, effects);
}

/** Resumes appends after the controller has withdrawn the transfer. */
export function onTransferCancelled(state: ReplicaState): void {
  if (state.role.kind !== 'leader') return;
  state.role.transfer = undefined;
  state.role.hasReportedReady = false;
}

/**
 * Reports that the successor is ready, once per partition epoch: it counts in no other
 * (rule proposals-need-current-epochs).
 */
export function maybeReportTransferReady(
  state: ReplicaState,
  leader: Leader,
  effects: Effect[],
): void {
  const { transfer } = leader;
  const partitionEpoch = state.metadata?.partitionEpoch;
  if (transfer === undefined || transfer.readyAt === partitionEpoch) return;
  const { successor } = transfer;
  const stored = leader.followers.get(successor)?.storedEnd;
  if (stored !== state.log.logEndOffset || !leader.committed.isr.includes(successor)) return;
  const isSlow = leader.servedMs - transfer.sinceMs >= slowSuccessorMs;
  if (isSlow && transfer.readyAt === undefined) transfer.deadlineMs += electionGraceMs;
  transfer.readyAt = partitionEpoch;
  leader.hasReportedReady = true;
  effects.push({ kind: 'transfer-ready', successor, leaderEpoch: leader.epoch });
}

/** Picks the follower to yield leadership to along with a shrink to `kept`, if any. */
export function chooseYieldTarget(
  state: ReplicaState,
  leader: Leader,
  kept: readonly NodeId[],
  effects: Effect[],
): NodeId | undefined {
  const { metadata } = state;
  // Without a lease, the metadata about which brokers are alive may be stale.
  if (metadata === undefined || !state.isLeaseHeld) return undefined;
  const minIsr = metadata.settings.minInsyncReplicas;
  const disconnected = metadata.replicas.filter(
    ({ nodeId, isEligible }) =>
      isEligible && !kept.includes(nodeId) && isDisconnected(leader, nodeId),
  );
  if (kept.length >= minIsr || disconnected.length < minIsr) return undefined;
  const required = mustPreserveEnd(state, leader);
  // If no disconnected replica ever reported in this epoch, their offsets are unknown, so name a
  // connected follower. Do so only then: it may be on this side of the network partition, and after
  // an election below min ISR, readers would lose the high watermark that this leader knows.
  const noneReported = disconnected.every(({ nodeId }) => lastStored(leader, nodeId) === undefined);
  const connected = metadata.replicas.filter(
    ({ nodeId, isEligible }) => isEligible && nodeId !== state.self && kept.includes(nodeId),
  );
  const successor = (noneReported ? connected : disconnected).find(
    ({ nodeId }) =>
      leader.committed.isr.includes(nodeId) && (lastStored(leader, nodeId) ?? -1) >= required,
  )?.nodeId;
  if (successor !== undefined && leader.pending?.mayYield !== true)
    emitEvent(effects, { event: 'leadership-offered', successor });
  return successor;
}

/** Caps a yielding leader's election report. With its unacknowledged tail it would win again. */
export function electionReportLimit(state: ReplicaState): Offset | undefined {
  const { role } = state;
  const isYielding = role.kind === 'leader' && role.pending?.mayYield === true;
  return isYielding ? mustPreserveEnd(state, role) : undefined;
}

/** The end of all records that were read or acknowledged, or may be without any follower. */
function mustPreserveEnd({ highWatermark }: ReplicaState, leader: Leader): Offset {
  return offset(Math.max(highWatermark, leader.semiSync.acknowledgedEnd, leader.soloAckEnd));
}

function isDisconnected(leader: Leader, node: NodeId): boolean {
  const progress = leader.followers.get(node);
  if (progress === undefined) return true;
  return !progress.hasLeft && (progress.phase === 'closed' || progress.stuckAt !== undefined);
}

/** True if the leader has asked for an election, which may be decided before it finds out. */
export function mayBeReplaced({ hasReportedReady, pending }: Leader): boolean {
  return hasReportedReady || pending?.mayYield === true;
}

/** True if the broker lease lets this replica trust its own view of who leads (rule broker-leases). */
export function isCoveredByLease({ isLeaseHeld, role }: ReplicaState): boolean {
  return isLeaseHeld && !(role.kind === 'leader' && mayBeReplaced(role));
}
