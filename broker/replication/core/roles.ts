/**
 * Role transitions, which are driven by committed metadata alone.
 *
 * Invariants:
 * - A role's epoch never exceeds the metadata's leader epoch.
 * - Once a replica has applied "next epoch, no leader", it accepts, sends and acknowledges nothing
 *   in a lower epoch. This makes its election report final (rule elections-compare-logs).
 */
import { epochsSpanQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import { type Effect, emitEvent } from './effects.ts';
import { becomeFollower, resetLog, truncateLog } from './follower.ts';
import type { ManifestClaimed, ReportRequested } from './inputs.ts';
import { adoptCommitted, advance, becomeLeader, stepDown } from './leader.ts';
import { electionReportLimit } from './leadership-transfer.ts';
import type { PartitionMetadata } from './metadata.ts';
import { forgetRemovedFollowers } from './progress.ts';
import { maybePropose } from './proposals.ts';
import type { ReplicaState } from './state.ts';
import { continuesUploaded, mustCheckUploaded } from './uploaded-log.ts';

/**
 * Applies metadata: switches role if the leader or its epoch changed, otherwise updates the ISR.
 */
export function onMetadata(
  state: ReplicaState,
  metadata: PartitionMetadata,
  effects: Effect[],
): void {
  const before = state.metadata;
  if (before !== undefined && metadata.partitionEpoch < before.partitionEpoch) return;
  state.metadata = metadata;
  if (state.isSuspect && hasRejoinedIsr(state.self, before, metadata)) state.isSuspect = false;
  const hasNewRole =
    before === undefined ||
    metadata.leaderEpoch > before.leaderEpoch ||
    metadata.leader !== before.leader;
  // A replica that was waiting for the bucket leads once tiering is turned off.
  const hasLeftBucket =
    before?.settings.isTiered && !metadata.settings.isTiered && waitsToLead(state);
  if (hasNewRole || hasLeftBucket) takeRole(state, metadata, effects);
  else if (state.role.kind === 'leader') {
    forgetRemovedFollowers(state.role, before, metadata, effects);
    if (metadata.partitionEpoch > state.role.committed.partitionEpoch) {
      adoptCommitted(state, state.role, metadata, effects);
    }
    maybePropose(state, state.role, effects);
    advance(state, state.role, effects);
  }
}

/** True if a suspect replica has rejoined the ISR, which clears its suspect status (rule replica-eligibility). */
function hasRejoinedIsr(
  self: NodeId,
  before: PartitionMetadata | undefined,
  { leader, leaderEpoch, isr, elr }: PartitionMetadata,
): boolean {
  const wasOutside = before?.isr.includes(self) === false;
  // A leaderless ISR may predate the corruption, unless this very change added the replica.
  if (isr.includes(self)) return leader !== undefined || wasOutside;
  // A snapshot can skip its time in the ISR, but the ELR is entered only from the ISR.
  const hasEnteredElr = wasOutside && !before.elr.includes(self) && elr.includes(self);
  // After a lost quorum, the sets may be from before the replica became suspect.
  return hasEnteredElr && !epochsSpanQuorumRecovery(before.leaderEpoch, leaderEpoch);
}

/** Repeats the election report if that election is still open. */
export function onReportRequested(
  state: ReplicaState,
  request: ReportRequested,
  effects: Effect[],
): void {
  const metadata = state.metadata;
  if (metadata === undefined || metadata.leader !== undefined) return;
  if (metadata.leaderEpoch === request.leaderEpoch)
    sendElectionReport(state, request.leaderEpoch, effects);
}

/** Stops the replica permanently. Pending requests fail as `maybe-written`. */
export function onStop(state: ReplicaState, effects: Effect[]): void {
  leaveRole(state, effects);
  state.role = { kind: 'stopped', reason: 'stop' };
}

/** True if the replica was elected, and will lead once it has truncated or checked its log. */
export function waitsToLead({ role, metadata, self, forfeitedEpoch }: ReplicaState): boolean {
  return role.kind === 'electing' && metadata?.leader === self && role.epoch > forfeitedEpoch;
}

/**
 * Leads if the log continues the uploaded records. Otherwise sets its records aside, because the
 * bucket may lack some that were acknowledged, and then restarts it at the bucket's end. The driver
 * repeats this input after each of these steps.
 */
export function onManifestClaimed(
  state: ReplicaState,
  { leaderEpoch, uploaded, lastBatchDiffers }: ManifestClaimed,
  effects: Effect[],
): void {
  const { log, metadata } = state;
  if (metadata?.leaderEpoch !== leaderEpoch || !waitsToLead(state) || log.isTruncating) return;
  if (!lastBatchDiffers && continuesUploaded(log, uploaded))
    return becomeLeader(state, metadata, effects);
  if (log.logEndOffset > log.logStartOffset)
    return truncateLog(state, { to: log.logStartOffset, keepCopy: true }, effects);
  const offsets = { leaderEpoch, logStart: log.logStartOffset, uploadedEnd: uploaded.endOffset };
  emitEvent(effects, { event: 'log-restarted-from-bucket', ...offsets });
  resetLog(state, uploaded.endOffset, effects);
}

/** Fails pending requests and closes the streams of the current role (rule step-down-fails-writes). */
export function leaveRole(state: ReplicaState, effects: Effect[]): void {
  const role = state.role;
  if (role.kind === 'leader') stepDown(state, role, effects);
  if (role.kind === 'follower') effects.push({ kind: 'close-stream', stream: role.stream });
}

function takeRole(state: ReplicaState, metadata: PartitionMetadata, effects: Effect[]): void {
  const epoch = metadata.leaderEpoch;
  if (metadata.leader === undefined) return enterElection(state, epoch, effects);
  leaveRole(state, effects);
  if (metadata.leader !== state.self) return becomeFollower(state, metadata.leader, effects);
  if (epoch > state.forfeitedEpoch) {
    if (!state.log.isTruncating && !mustCheckUploaded(state, metadata))
      return becomeLeader(state, metadata, effects);
    // During a truncation, the files still hold the removed records. Leading now would send them to
    // followers and start the epoch after them (rule truncation-is-crash-safe).
    state.role = { kind: 'electing', epoch };
    return;
  }
  // An earlier incarnation led this epoch, or the log failed during it. Followers may have records
  // that this log lacks, so leading again could assign one offset to two records.
  state.role = { kind: 'electing', epoch };
  effects.push({ kind: 'resign', leaderEpoch: epoch });
  emitEvent(effects, { event: 'may-not-lead', leaderEpoch: epoch });
}

function enterElection(state: ReplicaState, epoch: LeaderEpoch, effects: Effect[]): void {
  const limit = electionReportLimit(state);
  // Stop appending, acknowledging and reporting under the old epoch first. Otherwise a record could
  // be acknowledged that the election report does not cover (rule elections-compare-logs).
  leaveRole(state, effects);
  state.role = { kind: 'electing', epoch, electionReportLimit: limit };
  sendElectionReport(state, epoch, effects);
  emitEvent(effects, {
    event: 'electing',
    leaderEpoch: epoch,
    verifiedEpoch: state.verifiedEpoch,
    storedEnd: reportedEnd(state),
  });
}

function sendElectionReport(state: ReplicaState, epoch: LeaderEpoch, effects: Effect[]): void {
  effects.push({
    kind: 'election-report',
    leaderEpoch: epoch,
    brokerEpoch: state.brokerEpoch,
    // The epoch of the last stored record would be unsafe here; see `verified-epoch.ts`.
    verifiedEpoch: state.verifiedEpoch,
    storedEnd: reportedEnd(state),
    isSuspect: state.isSuspect,
  });
}

function reportedEnd({ role, log }: ReplicaState): Offset {
  const limit = role.kind === 'electing' ? role.electionReportLimit : undefined;
  return limit !== undefined && limit < log.storedEnd ? limit : log.storedEnd;
}
