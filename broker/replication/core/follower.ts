/**
 * The follower role: copies the leader's log and reports its progress.
 *
 * A follower opens a stream with its last epoch and log end offset. If the logs diverge, it
 * truncates and asks again until they agree (rule find-divergence-by-epoch). Only then does it accept batches.
 *
 * Invariants:
 * - Batches and high watermarks are accepted only from a started stream of the current epoch
 *   (rule divergence-before-watermark).
 * - The log is never truncated below the high watermark, except after an unclean election or a lost
 *   quorum (rule never-truncate-committed).
 * - No stored end is reported until the verified epoch is durable.
 */

import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import { epochsSpanQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { minOffset, type Offset, offset } from '../../../proto/model/offset.ts';
import { epochAt, truncateEpochs } from '../../storage/core/epoch-history.ts';
import { type EpochEnd, lastEpoch, truncationPoint } from './divergence.ts';
import { type Effect, emitEvent } from './effects.ts';
import type { LeaderReachable, OpenResponded, Replicated, StreamClosed } from './inputs.ts';
import type { Follower, ReplicaState } from './state.ts';
import { agreedEpoch, forgetLostEpoch, maybeVerify } from './verified-epoch.ts';
import { raiseWatermark } from './watermark.ts';

export function becomeFollower(state: ReplicaState, leader: NodeId, effects: Effect[]): void {
  const epoch = state.metadata?.leaderEpoch;
  if (epoch === undefined) return;
  const role: Follower = {
    kind: 'follower',
    epoch,
    leader,
    phase: 'closed',
    stream: 0,
    epochStart: undefined,
  };
  state.role = role;
  emitEvent(effects, { event: 'following', leader, leaderEpoch: epoch });
  if (state.log.isTruncating) role.phase = 'truncating';
  else openStream(state, role, effects);
}

/** Asks the leader whether the logs agree. Responses to earlier streams are ignored from now on. */
export function openStream(state: ReplicaState, role: Follower, effects: Effect[]): void {
  invariant(state.metadata !== undefined, 'a follower has metadata');
  state.streams++;
  role.stream = state.streams;
  role.phase = 'opening';
  effects.push({
    kind: 'open-stream',
    leader: role.leader,
    leaderEpoch: role.epoch,
    partitionEpoch: state.metadata.partitionEpoch,
    brokerEpoch: state.brokerEpoch,
    stream: role.stream,
    lastEpoch: lastEpoch(state.log),
    logEndOffset: state.log.logEndOffset,
  });
}

/** Handles the leader's response if it matches the current epoch and stream (rule divergence-from-current-leader). */
export function onOpenResponse(state: ReplicaState, input: OpenResponded, effects: Effect[]): void {
  const role = state.role;
  if (role.kind !== 'follower' || role.phase !== 'opening') return;
  if (input.stream !== role.stream || input.leaderEpoch !== role.epoch) return;
  const { response } = input;
  switch (response.kind) {
    case 'start':
      if (response.from !== state.log.logEndOffset) return;
      if (mustRecopy(state)) return recopy(state, role, effects);
      if (hasStaleStart(state, role, response.logStartOffset))
        return restartLog(state, role, response.logStartOffset, effects);
      state.followedUncleanEpoch = state.metadata?.uncleanEpoch;
      role.phase = 'started';
      role.epochStart = response.epochStart;
      role.startWatermark = response.highWatermark;
      raiseWatermark(state, response.highWatermark, effects);
      maybeVerify(state, role.epoch, role.epochStart, effects);
      return report(state, role, effects);
    case 'diverged':
      return onDiverged(state, role, response, effects);
    case 'reset':
      return onReset(state, role, response.logStartOffset, effects);
    case 'rejected':
      role.phase = 'closed';
  }
}

/**
 * After an unclean election, compacted logs with matching epochs can still differ: either may have
 * compacted away a record whose replacement was then lost. A compacted log that predates the
 * election is therefore copied again in full.
 */
function mustRecopy(state: ReplicaState): boolean {
  const { metadata } = state;
  if (metadata?.settings.isCompacted !== true) return false;
  return !isEmpty(state) && predatesUncleanElection(followedEpoch(state), metadata.uncleanEpoch);
}

/** Empties the log. It is not reported as data loss, since the leader has all of its offsets. */
function recopy(state: ReplicaState, role: Follower, effects: Effect[]): void {
  emitEvent(effects, { event: 'compacted-log-recopied', ...position(state, role) });
  truncateTo(state, role, state.log.logStartOffset, effects);
}

/** The latest epoch whose history this log belongs to, even if it holds only older records. */
function followedEpoch({ log, verifiedEpoch, followedUncleanEpoch }: ReplicaState): number {
  return Math.max(agreedEpoch(verifiedEpoch, log.epochs), followedUncleanEpoch ?? 0);
}

/**
 * An empty log agrees with any leader, but its start offset may come from a lost history, in which
 * case the leader has reused the offsets below it. If this replica joined the ISR without those
 * records and later led, it would delete them everywhere. The same holds for a log that has lost its
 * metadata. It starts at its oldest file, and cannot know whether an older one is missing.
 */
function hasStaleStart(state: ReplicaState, role: Follower, leaderStart: Offset): boolean {
  if (state.log.logStartOffset <= leaderStart) return false;
  const hasLostMetadata = state.isSuspect && state.verifiedEpoch === 0;
  return hasLostMetadata || (isEmpty(state) && mayHaveMissedLoss(state, role));
}

/** Appends batches that continue the log, and closes the stream on any others (rule follower-validates-batches). */
export function onReplicated(state: ReplicaState, input: Replicated, effects: Effect[]): void {
  const { role, log } = state;
  if (role.kind !== 'follower' || role.phase !== 'started') return;
  if (input.stream !== role.stream || input.leaderEpoch !== role.epoch) return;
  // Once a higher epoch is applied, accept nothing from the old leader, whatever the role.
  if (state.metadata?.leaderEpoch !== role.epoch) return;
  if (input.endOffset > input.baseOffset) {
    if (!continuesLog(state, input)) {
      role.phase = 'closed';
      effects.push({ kind: 'close-stream', stream: role.stream });
      return;
    }
    if (input.missesMarker === true) return recopyTransactions(state, role, effects);
    for (const entry of input.epochs) {
      if (entry.epoch > (lastEpoch(log) ?? -1)) log.epochs.push(entry);
    }
    log.logEndOffset = input.endOffset;
    const { baseOffset, endOffset } = input;
    effects.push({ kind: 'append-replicated', baseOffset, endOffset });
    report(state, role, effects);
  }
  raiseWatermark(state, input.highWatermark, effects);
}

/**
 * Without its marker, a transaction's records here are neither committed nor aborted, while the
 * leader's copies have been resolved. Discarding the log is safe, because it ends below what the
 * leader has compacted, and so below the leader's high watermark.
 */
function recopyTransactions(state: ReplicaState, role: Follower, effects: Effect[]): void {
  emitEvent(effects, { event: 'transaction-marker-missed', ...position(state, role) });
  restartLog(state, role, state.log.logStartOffset, effects);
}

/** Checks for offset gaps and decreasing epochs, which the batch checksum does not cover. */
function continuesLog({ log }: ReplicaState, { baseOffset, epochs }: Replicated): boolean {
  const last = log.logEndOffset > 0 ? epochAt(log.epochs, offset(log.logEndOffset - 1)) : undefined;
  return baseOffset === log.logEndOffset && (epochs[0]?.epoch ?? Infinity) >= (last ?? -1);
}

/** Whether the replica has stored everything that was committed when its stream started. */
export function hasCopiedBacklog({ role, log }: ReplicaState): boolean {
  if (role.kind !== 'follower' || role.phase !== 'started') return false;
  return log.storedEnd >= (role.startWatermark ?? Infinity);
}

/** Marks the stream as closed. The log is kept and compared again when it reopens. */
export function onStreamClosed(state: ReplicaState, input: StreamClosed): void {
  const { role } = state;
  if (role.kind !== 'follower' || input.stream !== role.stream) return;
  if (role.phase === 'opening' || role.phase === 'started') role.phase = 'closed';
}

/** Reopens a closed stream. */
export function onLeaderReachable(
  state: ReplicaState,
  input: LeaderReachable,
  effects: Effect[],
): void {
  const { role } = state;
  if (role.kind !== 'follower' || role.phase !== 'closed' || input.node !== role.leader) return;
  openStream(state, role, effects);
}

/**
 * Reports the log's offsets, withholding the stored end until the epoch is verified (rule report-both-ends).
 */
export function report(state: ReplicaState, role: Follower, effects: Effect[]): void {
  const { log } = state;
  invariant(
    role.epoch >= (state.metadata?.leaderEpoch ?? 0),
    'a follower reports in no older epoch',
  );
  const isVerified = state.verifiedEpoch >= role.epoch && log.storedEnd >= (role.epochStart ?? 0);
  effects.push({
    kind: 'report',
    leader: role.leader,
    brokerEpoch: state.brokerEpoch,
    stream: role.stream,
    leaderEpoch: role.epoch,
    logEndOffset: log.logEndOffset,
    storedEnd: isVerified ? log.storedEnd : undefined,
    logStartOffset: log.logStartOffset,
  });
}

function onDiverged(
  state: ReplicaState,
  role: Follower,
  leaderEnd: EpochEnd,
  effects: Effect[],
): void {
  const { log, highWatermark } = state;
  const point = truncationPoint(log, leaderEnd);
  // Compaction may have removed records that only the truncated part replaced, so copy it all.
  const isCompacted = state.metadata?.settings.isCompacted === true;
  const to = isCompacted && point < highWatermark ? log.logStartOffset : point;
  // The leader has deleted every epoch that the two logs could share.
  const hasNoCommonEpoch =
    leaderEnd.epoch === undefined && leaderEnd.endOffset > log.logStartOffset;
  // Records beyond the leader's log start were lost, not deleted. Truncating keeps a copy.
  const hasLost = log.logEndOffset > leaderEnd.endOffset && mayHoldLostRecords(state, role);
  if (hasNoCommonEpoch && leaderEnd.endOffset >= highWatermark && !hasLost)
    return restartLog(state, role, leaderEnd.endOffset, effects);
  // Halt instead of discarding committed records (rule never-truncate-committed).
  if (point < highWatermark && !mayHaveMissedLoss(state, role)) {
    state.role = { kind: 'stopped', reason: 'halted' };
    emitEvent(effects, { event: 'halted', watermark: highWatermark, truncateTo: point });
    return;
  }
  // The log is already empty and still starts beyond the divergence point.
  if (point < log.logStartOffset && isEmpty(state)) return restartLog(state, role, point, effects);
  // Dropping an epoch without records removes nothing, which is not worth an event.
  if (to < log.logEndOffset) {
    const event = to < highWatermark ? 'committed-records-truncated' : 'truncated';
    emitEvent(effects, {
      event,
      ...position(state, role),
      truncateTo: to,
      watermark: highWatermark,
    });
  }
  truncateTo(state, role, to, effects);
}

/**
 * True if, after epoch `since`, there was an unclean election or a lost quorum that may hide one.
 */
function mayHaveMissedLoss(
  { metadata, verifiedEpoch }: ReplicaState,
  { epoch }: Follower,
  since: number = verifiedEpoch,
): boolean {
  const unclean = metadata?.uncleanEpoch;
  if (predatesUncleanElection(since, unclean) && !predatesUncleanElection(epoch, unclean))
    return true;
  return epochsSpanQuorumRecovery(since, epoch);
}

/** True if the log has records from before such an election, rather than copied after it. */
function mayHoldLostRecords(state: ReplicaState, role: Follower): boolean {
  return !isEmpty(state) && mayHaveMissedLoss(state, role, followedEpoch(state));
}

function truncateTo(state: ReplicaState, role: Follower, to: Offset, effects: Effect[]): void {
  const { log, highWatermark } = state;
  invariant(
    to >= highWatermark || mayHaveMissedLoss(state, role) || mustRecopy(state),
    'committed records are truncated only after an unclean election or a lost quorum',
  );
  // After an unclean election, keep records above the high watermark too. The newest records are
  // the ones lost, and a checkpointed high watermark is seconds old.
  const keepCopy = to < highWatermark || (to < log.logEndOffset && mayHaveMissedLoss(state, role));
  role.phase = 'truncating';
  truncateLog(state, { to, keepCopy }, effects);
}

/** Removes the records from `to` on. */
export function truncateLog(
  state: ReplicaState,
  { to, keepCopy }: { readonly to: Offset; readonly keepCopy: boolean },
  effects: Effect[],
): void {
  const { log } = state;
  log.logEndOffset = to > log.logStartOffset ? to : log.logStartOffset;
  log.storedEnd = minOffset(log.storedEnd, log.logEndOffset);
  log.epochs = [...truncateEpochs(log.epochs, log.logEndOffset)];
  if (state.highWatermark > log.logEndOffset) state.highWatermark = log.logEndOffset;
  beginTruncation(state, effects);
  effects.push({ kind: 'truncate', to: log.logEndOffset, truncations: log.truncations, keepCopy });
}

/** Handles `reset`: the leader's retention passed this log, or an empty log starts mid-batch. */
function onReset(state: ReplicaState, role: Follower, start: Offset, effects: Effect[]): void {
  const end = state.log.logEndOffset;
  if (start > end || (isEmpty(state) && start !== end)) restartLog(state, role, start, effects);
}

/** Discards the log and restarts it at the offset that the leader named (rule retention-and-resets). */
function restartLog(state: ReplicaState, role: Follower, start: Offset, effects: Effect[]): void {
  // The divergence point is unknown. No copy is kept, since the records have usually just expired.
  if (mayHoldLostRecords(state, role)) {
    const offsets = { leaderStart: start, watermark: state.highWatermark };
    emitEvent(effects, { event: 'log-discarded', ...position(state, role), ...offsets });
  }
  role.phase = 'truncating';
  resetLog(state, start, effects);
}

/** Empties the log and moves it to `start`. */
export function resetLog(state: ReplicaState, start: Offset, effects: Effect[]): void {
  const { log } = state;
  log.logStartOffset = start;
  log.logEndOffset = start;
  // Until the reset is durable, an election report must not claim more than the old log had.
  log.storedEnd = minOffset(log.storedEnd, start);
  log.epochs = [];
  state.highWatermark = start;
  beginTruncation(state, effects);
  effects.push({ kind: 'reset', to: start, truncations: log.truncations });
  effects.push({ kind: 'watermark', offset: start });
}

function beginTruncation(state: ReplicaState, effects: Effect[]): void {
  if (isEmpty(state)) forgetLostEpoch(state, effects);
  state.log.truncations++;
  state.log.isTruncating = true;
}

function isEmpty({ log }: ReplicaState): boolean {
  return log.logEndOffset === log.logStartOffset;
}

/** The fields that say, in a log event, where this follower was. */
function position({ log }: ReplicaState, role: Follower) {
  return { leaderEpoch: role.epoch, logEnd: log.logEndOffset };
}
