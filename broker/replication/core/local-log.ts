/**
 * What the local log says of itself: flushes, cuts, retention, failure.
 *
 * Invariant: only the stored end counts anywhere outside this replica, and a flush says nothing of
 * bytes that a later cut removed.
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
import type { PartitionState } from './state.ts';
import { maybeVerify } from './verified-epoch.ts';

/** More of the log is stored. */
export function onLogStored(state: PartitionState, input: LogStored, effects: Effect[]): void {
  const { log, role } = state;
  if (input.cuts !== log.cuts || input.end <= log.stored) return;
  log.stored = input.end < log.end ? input.end : log.end;
  if (role.kind === 'leader') {
    maybeVerify(state, role.epoch, role.epochStart, effects);
    advance(state, role, effects);
  } else if (role.kind === 'follower' && role.phase === 'started') {
    if (role.epochStart !== undefined) maybeVerify(state, role.epoch, role.epochStart, effects);
    report(state, role, effects);
  }
}

/** The verified epoch is durable: reports made under it count from here on. */
export function onVerifiedEpochPersisted(
  state: PartitionState,
  input: VerifiedEpochPersisted,
  effects: Effect[],
): void {
  // One above what is being made durable was forgotten on its way to the disk.
  if (input.epoch <= state.verifiedEpoch || input.epoch > state.persistingEpoch) return;
  state.verifiedEpoch = input.epoch;
  const { role } = state;
  if (role.kind === 'leader') {
    advance(state, role, effects);
    maybePropose(state, role, effects);
  } else if (role.kind === 'follower' && role.phase === 'started') report(state, role, effects);
}

/** A cut is durable. A follower asks again whether the logs agree (rule B2.3); who was elected meanwhile leads. */
export function onLogTruncated(
  state: PartitionState,
  input: LogTruncated,
  effects: Effect[],
): void {
  const { log, role, metadata } = state;
  if (input.cuts !== log.cuts) return;
  log.isCutting = false;
  // Of an empty log nothing is left to be stored.
  if (log.end === log.start)
    onLogStored(state, { kind: 'stored', end: log.end, cuts: log.cuts }, effects);
  if (role.kind === 'follower' && role.phase === 'cutting') openStream(state, role, effects);
  if (metadata !== undefined && waitsToLead(state)) becomeLeader(state, metadata, effects);
}

/** Retention never passes the watermark (rule B2.11); a later start would hide unread records. */
export function onLogStartMoved(
  state: PartitionState,
  input: LogStartMoved,
  effects: Effect[],
): void {
  const { log, role } = state;
  if (input.offset <= log.start || input.offset > state.watermark) return;
  log.start = input.offset;
  log.history = [...trimEpochs(log.history, log.start)];
  if (role.kind === 'follower' && role.phase === 'started') report(state, role, effects);
}

/** The log can no longer be trusted. What was pushed or waits may be written elsewhere. */
export function onLogFailed(state: PartitionState, input: LogFailed, effects: Effect[]): void {
  const { role } = state;
  const isElected = role.kind === 'leader' || (role.kind === 'promised' && waitsToLead(state));
  const epoch = isElected ? role.epoch : undefined;
  leaveRole(state, effects);
  state.role = { kind: 'stopped', why: 'log-failed', isDiskFull: input.isDiskFull === true };
  if (epoch === undefined) return;
  state.forfeitedEpoch = epoch;
  effects.push({ kind: 'resign', leaderEpoch: epoch });
}

/**
 * A replica whose log has failed takes no role, and still hears what is committed: a promise that it gave
 * before may have it elected, and nobody else leads until it resigns.
 */
export function onMetadataAfterFailure(
  state: PartitionState,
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
