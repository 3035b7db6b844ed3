/**
 * Handles notifications from the local log: flushes, truncations, retention and failures.
 *
 * Invariant: only the stored end counts toward commits and elections, and a flush that began before
 * a truncation never advances it.
 */

import { trimEpochs } from '../../storage/core/epoch-history.ts';
import type { Effect } from './effects.ts';
import { openStream, report } from './follower.ts';
import type {
  LogFailed,
  LogStartMoved,
  LogStored,
  LogTruncated,
  VerifiedEpochPersisted,
} from './inputs.ts';
import { advance, becomeLeader } from './leader.ts';
import type { PartitionMetadata } from './metadata.ts';
import { maybePropose } from './proposals.ts';
import { leaveRole, waitsToLead } from './roles.ts';
import type { ReplicaState } from './state.ts';
import { mustCheckUploaded } from './uploaded-log.ts';
import { maybeVerify } from './verified-epoch.ts';

export function onLogStored(state: ReplicaState, input: LogStored, effects: Effect[]): void {
  const { log, role } = state;
  if (input.truncations !== log.truncations || input.storedEnd <= log.storedEnd) return;
  log.storedEnd = input.storedEnd < log.logEndOffset ? input.storedEnd : log.logEndOffset;
  if (role.kind === 'leader') {
    maybeVerify(state, role.epoch, role.epochStart, effects);
    advance(state, role, effects);
  } else if (role.kind === 'follower' && role.phase === 'started') {
    if (role.epochStart !== undefined) maybeVerify(state, role.epoch, role.epochStart, effects);
    report(state, role, effects);
  }
}

/** Once the verified epoch is durable, this replica's stored end starts to count. */
export function onVerifiedEpochPersisted(
  state: ReplicaState,
  input: VerifiedEpochPersisted,
  effects: Effect[],
): void {
  // An epoch above `persistingEpoch` was reset while its write was in flight.
  if (input.epoch <= state.verifiedEpoch || input.epoch > state.persistingEpoch) return;
  state.verifiedEpoch = input.epoch;
  const { role } = state;
  if (role.kind === 'leader') {
    advance(state, role, effects);
    maybePropose(state, role, effects);
  } else if (role.kind === 'follower' && role.phase === 'started') report(state, role, effects);
}

/** After a durable truncation, a follower reopens (rule find-divergence-by-epoch) and an elected replica leads. */
export function onLogTruncated(state: ReplicaState, input: LogTruncated, effects: Effect[]): void {
  const { log, role, metadata } = state;
  if (input.truncations !== log.truncations) return;
  log.isTruncating = false;
  // An empty log is fully stored.
  if (log.logEndOffset === log.logStartOffset)
    onLogStored(
      state,
      { kind: 'stored', storedEnd: log.logEndOffset, truncations: log.truncations },
      effects,
    );
  if (role.kind === 'follower' && role.phase === 'truncating') openStream(state, role, effects);
  if (metadata !== undefined && waitsToLead(state) && !mustCheckUploaded(state, metadata))
    becomeLeader(state, metadata, effects);
}

/** Advances the log start offset, but never past the high watermark (rule retention-and-resets). */
export function onLogStartMoved(
  state: ReplicaState,
  input: LogStartMoved,
  effects: Effect[],
): void {
  const { log, role } = state;
  if (input.offset <= log.logStartOffset || input.offset > state.highWatermark) return;
  log.logStartOffset = input.offset;
  log.epochs = [...trimEpochs(log.epochs, log.logStartOffset)];
  if (role.kind === 'follower' && role.phase === 'started') report(state, role, effects);
}

/** Stops the replica. A leader resigns, and its pending writes fail as `maybe-written`. */
export function onLogFailed(state: ReplicaState, input: LogFailed, effects: Effect[]): void {
  const { role } = state;
  const isElected = role.kind === 'leader' || (role.kind === 'electing' && waitsToLead(state));
  const epoch = isElected ? role.epoch : undefined;
  leaveRole(state, effects);
  state.role = { kind: 'stopped', reason: 'log-failed', isDiskFull: input.isDiskFull === true };
  if (epoch === undefined) return;
  state.forfeitedEpoch = epoch;
  effects.push({ kind: 'resign', leaderEpoch: epoch });
}

/**
 * A replica with a failed log takes no role but still follows the metadata. An earlier election
 * report can get it elected, and the partition then has no working leader until it resigns.
 */
export function onMetadataAfterFailure(
  state: ReplicaState,
  metadata: PartitionMetadata,
  effects: Effect[],
): void {
  if (metadata.partitionEpoch < (state.metadata?.partitionEpoch ?? 0)) return;
  state.metadata = metadata;
  const { leader, leaderEpoch } = metadata;
  if (leader !== state.self || leaderEpoch <= state.forfeitedEpoch) return;
  state.forfeitedEpoch = leaderEpoch;
  effects.push({ kind: 'resign', leaderEpoch });
}
