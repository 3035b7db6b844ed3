/**
 * The follower: copies the log of its epoch's leader and says how far it is.
 *
 * It opens a stream with its last epoch and end; the leader answers where the logs part; the follower
 * cuts and asks again until they agree (rule B2.3). Only then are batches taken.
 *
 * Invariants: (1) everything taken came through a stream of the present epoch whose opening agreed,
 * watermarks too (rule B2.5); (2) it never cuts below its own watermark, except after a committed unclean
 * election or a lost quorum (rule B2.7); (3) it reports nothing stored until its verified epoch is durable.
 */
import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import { epochsSpanQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { epochAt, truncateEpochs } from '../../storage/core/epoch-history.ts';
import { type EpochEnd, lastEpoch, truncationPoint } from './divergence.ts';
import type { Effect } from './effects.ts';
import type { LeaderReachable, Replicated, StreamAnswered, StreamClosed } from './inputs.ts';
import type { Follower, PartitionState } from './state.ts';
import { agreedEpoch, forgetLostEpoch, maybeVerify } from './verified-epoch.ts';
import { raiseWatermark } from './watermark.ts';

/** Follows the leader that the metadata names. */
export function becomeFollower(state: PartitionState, leader: NodeId, effects: Effect[]): void {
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
  effects.push({ kind: 'event', event: { event: 'following', leader, leaderEpoch: epoch } });
  if (state.log.isCutting) role.phase = 'cutting';
  else openStream(state, role, effects);
}

/** Asks the leader whether the logs agree. Answers to earlier streams are ignored from here on. */
export function openStream(state: PartitionState, role: Follower, effects: Effect[]): void {
  state.streams++;
  role.stream = state.streams;
  role.phase = 'opening';
  effects.push({
    kind: 'open-stream',
    leader: role.leader,
    leaderEpoch: role.epoch,
    partitionEpoch: state.metadata?.partitionEpoch,
    brokerEpoch: state.brokerEpoch,
    stream: role.stream,
    lastEpoch: lastEpoch(state.log),
    logEnd: state.log.end,
  });
}

/** The leader's answer; only one of the same epoch and stream counts (rule B2.4). */
export function onStreamAnswered(
  state: PartitionState,
  input: StreamAnswered,
  effects: Effect[],
): void {
  const role = state.role;
  if (role.kind !== 'follower' || role.phase !== 'opening') return;
  if (input.stream !== role.stream || input.leaderEpoch !== role.epoch) return;
  const { answer } = input;
  switch (answer.kind) {
    case 'start':
      if (answer.from !== state.log.end) return;
      if (mayDiffer(state)) return copyAnew(state, role, effects);
      if (answer.logStart !== undefined && beginsTooLate(state, role, answer.logStart))
        return beginAnew(state, role, answer.logStart, effects);
      state.copiesSince = state.metadata?.uncleanEpoch;
      role.phase = 'started';
      role.epochStart = answer.epochStart;
      raiseWatermark(state, answer.watermark, effects);
      maybeVerify(state, role.epoch, role.epochStart, effects);
      return report(state, role, effects);
    case 'diverged':
      return cut(state, role, answer, effects);
    case 'reset':
      return reset(state, role, answer.logStart, effects);
    case 'refused':
      role.phase = 'closed';
  }
}

/**
 * Compacted logs with the same epochs may hold different keys after an unclean election: a copy of either may
 * lack a record that only a lost one had replaced. So what is from before it goes, even if it agrees.
 */
function mayDiffer(state: PartitionState): boolean {
  const { metadata, log } = state;
  if (metadata?.settings.isCompacted !== true) return false;
  return (
    log.end > log.start && predatesUncleanElection(followedEpoch(state), metadata.uncleanEpoch)
  );
}

/** The leader has all of its offsets: this cut tells of no loss. */
function copyAnew(state: PartitionState, role: Follower, effects: Effect[]): void {
  const { start, end: logEnd } = state.log;
  effects.push({ kind: 'event', event: { event: 'copied-anew', leaderEpoch: role.epoch, logEnd } });
  cutTo(state, role, start, effects);
}

/** A copy of old records is of the present history too, which only this process knows. */
function followedEpoch({ log, verifiedEpoch, copiesSince }: PartitionState): number {
  return Math.max(agreedEpoch(verifiedEpoch, log.history), copiesSince ?? 0);
}

/**
 * A log without records agrees with any other, but its start may be one of the lost history: the leader has given
 * offsets below it to new records. In sync without them, this replica would have them deleted everywhere once it leads.
 */
function beginsTooLate(state: PartitionState, role: Follower, leaderStart: Offset): boolean {
  const { start, end } = state.log;
  return start === end && start > leaderStart && mayHaveMissedLoss(state, role);
}

/** Takes batches that follow on the log's end; anything else closes the stream (rule B2.9). */
export function onReplicated(state: PartitionState, input: Replicated, effects: Effect[]): void {
  const { role, log } = state;
  if (role.kind !== 'follower' || role.phase !== 'started') return;
  if (input.stream !== role.stream || input.leaderEpoch !== role.epoch) return;
  // Applying a higher epoch is the promise, whatever became of the role.
  if (state.rules.promiseStops && state.metadata?.leaderEpoch !== role.epoch) return;
  if (input.endOffset > input.baseOffset) {
    if (!continuesLog(state, input)) {
      role.phase = 'closed';
      effects.push({ kind: 'close-stream', stream: role.stream });
      return;
    }
    for (const entry of input.epochs) {
      if (entry.epoch > (lastEpoch(log) ?? -1)) log.history.push(entry);
    }
    log.end = input.endOffset;
    const { baseOffset, endOffset } = input;
    effects.push({ kind: 'append-replicated', baseOffset, endOffset });
    report(state, role, effects);
  }
  raiseWatermark(state, input.watermark, effects);
}

/** No gap, and no epoch below that of the last record: the checksums cover neither. */
function continuesLog({ log }: PartitionState, { baseOffset, epochs }: Replicated): boolean {
  const last = log.end > 0 ? epochAt(log.history, offset(log.end - 1)) : undefined;
  return baseOffset === log.end && (epochs[0]?.epoch ?? Infinity) >= (last ?? -1);
}

/** The link to the leader is gone. What was taken stays, and is compared again at the next opening. */
export function onStreamClosed(state: PartitionState, input: StreamClosed): void {
  const { role } = state;
  if (role.kind !== 'follower' || input.stream !== role.stream) return;
  if (role.phase === 'opening' || role.phase === 'started') role.phase = 'closed';
}

/** Opens the stream again, if it was waiting for the link. */
export function onLeaderReachable(
  state: PartitionState,
  input: LeaderReachable,
  effects: Effect[],
): void {
  const { role } = state;
  if (role.kind !== 'follower' || role.phase !== 'closed' || input.node !== role.leader) return;
  openStream(state, role, effects);
}

/** Tells the leader the start and both ends; the stored one only where it counts (rule B2.1). */
export function report(state: PartitionState, role: Follower, effects: Effect[]): void {
  const { log, rules } = state;
  const isVerified = state.verifiedEpoch >= role.epoch && log.stored >= (role.epochStart ?? 0);
  effects.push({
    kind: 'report',
    leader: role.leader,
    brokerEpoch: state.brokerEpoch,
    stream: role.stream,
    leaderEpoch: role.epoch,
    logEnd: log.end,
    storedEnd: isVerified || !rules.countsFromEpochStart ? log.stored : undefined,
    logStart: log.start,
  });
}

function cut(state: PartitionState, role: Follower, at: EpochEnd, effects: Effect[]): void {
  const { log, watermark } = state;
  const point = truncationPoint(log, at);
  // Below its watermark a compacted log lacks what only the cut part replaced: it is copied anew.
  const isCompacted = state.metadata?.settings.isCompacted === true;
  const to = isCompacted && point < watermark ? log.start : point;
  // The leader has deleted what both may have had: nothing that it still has agrees with this log.
  const isPassed = at.epoch === undefined && at.endOffset > log.start;
  // What reaches beyond the leader's start was not deleted but lost: it is cut, and so kept aside.
  const hasLost = log.end > at.endOffset && mayHoldLost(state, role);
  if (isPassed && at.endOffset >= watermark && !hasLost)
    return beginAnew(state, role, at.endOffset, effects);
  if (point < watermark && !mayHaveMissedLoss(state, role) && state.rules.haltsBelowWatermark) {
    state.role = { kind: 'stopped', why: 'halted' };
    effects.push({ kind: 'event', event: { event: 'halted', watermark, truncateTo: point } });
    effects.push({ kind: 'halt', reason: 'cut-below-watermark', watermark, truncateTo: point });
    return;
  }
  // A log that is cut to its start and still begins behind all that the leader has.
  if (point < log.start && log.end === log.start) return beginAnew(state, role, point, effects);
  // Most cuts take nothing away, and only lead to the next question: whoever reads the log is told of the others.
  if (to < log.end) {
    const ends = { leaderEpoch: role.epoch, logEnd: log.end, truncateTo: to, watermark };
    const event = to < watermark ? 'committed-records-cut' : 'truncated';
    effects.push({ kind: 'event', event: { event, ...ends } });
  }
  cutTo(state, role, to, effects);
}

/** Since it last agreed with a leader there was an unclean election, or a lost quorum that may have forgotten one. */
function mayHaveMissedLoss(
  { metadata, verifiedEpoch }: PartitionState,
  { epoch }: Follower,
  since: number = verifiedEpoch,
): boolean {
  const unclean = metadata?.uncleanEpoch;
  if (predatesUncleanElection(since, unclean) && !predatesUncleanElection(epoch, unclean))
    return true;
  return epochsSpanQuorumRecovery(since, epoch);
}

/** It has records from before such an election. A copy that began after it has verified nothing, and has none. */
function mayHoldLost(state: PartitionState, role: Follower): boolean {
  return state.log.end > state.log.start && mayHaveMissedLoss(state, role, followedEpoch(state));
}

function cutTo(state: PartitionState, role: Follower, to: Offset, effects: Effect[]): void {
  const { log, watermark } = state;
  // What an unclean election loses was written last, and a watermark that was read from the disk is seconds old.
  const isKeptAside = to < watermark || (to < log.end && mayHaveMissedLoss(state, role));
  log.end = to > log.start ? to : log.start;
  log.stored = log.stored < log.end ? log.stored : log.end;
  log.history = [...truncateEpochs(log.history, log.end)];
  if (watermark > log.end) state.watermark = log.end;
  beginCut(state, role, effects);
  effects.push({ kind: 'truncate', to: log.end, cuts: log.cuts, isKeptAside });
}

/** Retention at the leader has passed this log, or a log without records begins where no batch does. */
function reset(state: PartitionState, role: Follower, start: Offset, effects: Effect[]): void {
  const { log } = state;
  const isEmpty = log.start === log.end && start !== log.end;
  if (start > log.end || isEmpty) beginAnew(state, role, start, effects);
}

/** Nothing of this log is left to agree on, or nothing was in it: it begins where the leader says (rule B2.11). */
function beginAnew(state: PartitionState, role: Follower, start: Offset, effects: Effect[]): void {
  const { log, watermark } = state;
  // The leader no longer knows where the logs part. No copy is kept: as a rule it is all that retention let go.
  if (mayHoldLost(state, role)) {
    const ends = { leaderEpoch: role.epoch, logEnd: log.end, leaderStart: start, watermark };
    effects.push({ kind: 'event', event: { event: 'dropped-after-loss', ...ends } });
  }
  log.start = start;
  log.end = start;
  // Until that is on the disk the log is what it was: a promise must not claim more.
  log.stored = log.stored < start ? log.stored : start;
  log.history = [];
  state.watermark = start;
  beginCut(state, role, effects);
  effects.push({ kind: 'reset', to: start, cuts: log.cuts });
  effects.push({ kind: 'watermark', offset: start });
}

function beginCut(state: PartitionState, role: Follower, effects: Effect[]): void {
  if (state.log.end === state.log.start) forgetLostEpoch(state, effects);
  role.phase = 'cutting';
  state.log.cuts++;
  state.log.isCutting = true;
}
