/**
 * The Raft leader: proposals, heartbeats, log replication, CheckQuorum and leadership transfer.
 *
 * Invariants:
 * 1. A leader never truncates its log.
 * 2. It commits by counting replicas only from `termStart` onwards (rule commit-only-current-term).
 * 3. After a stall, it checks that it still has a quorum before it handles any input
 *    (rule step-down-without-majority).
 */

import type { NodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type LogIndex, logIndex, term as makeTerm } from '../../../proto/model/offset.ts';
import { maybeCommit } from './commit.ts';
import type { RequestId } from './inputs.ts';
import { entryBytes, type LogEntry } from './log.ts';
import { checkLearnerDeadline, maybePromoteLearner } from './membership.ts';
import type { AppendAccepted, AppendRejected } from './messages.ts';
import {
  createProgress,
  type Progress,
  recordAccepted,
  recordContact,
  recordRejected,
  recordSent,
  resetProgress,
} from './progress.ts';
import { releaseReads } from './read-index.ts';
import { sendChunk } from './snapshot.ts';
import type { LeaderRole, RaftState } from './state.ts';
import {
  activeConfigurations,
  appendAsLeader,
  becomeFollower,
  emitEvent,
  latestConfiguration,
  leaderState,
  patch,
  patchLeader,
  reconnectSlackMs,
  rejectNotLeader,
  type StepContext,
  sendBeforeFlush,
  setProgress,
} from './step-context.ts';
import { isVoterIn, majorityReached, nodeIdOf, type VoterId } from './voter.ts';

export function becomeLeader(ctx: StepContext, votes: ReadonlySet<VoterId>): void {
  const { state, now } = ctx;
  const next = logIndex(state.log.lastIndex + 1);
  const progress = new Map<VoterId, Progress>();
  for (const { voters } of activeConfigurations(state)) {
    for (const { id } of voters) {
      if (id !== state.self) progress.set(id, createProgress(next, now));
    }
  }
  patch(ctx, {
    leader: state.self,
    leaderContactAt: now,
    incoming: undefined,
    role: {
      kind: 'leader',
      termStart: next,
      progress,
      round: 1,
      isBroadcastDue: true,
      heartbeatDueAt: now + state.timing.heartbeatMs,
      reads: [],
      change: undefined,
      transfer: undefined,
    },
  });
  appendAsLeader(ctx, { kind: 'noop' });
  emitEvent(ctx, { event: 'quorum-leader', term: state.hard.term, votes: [...votes] });
}

export function onPropose(ctx: StepContext, id: RequestId, data: Uint8Array): void {
  const role = leaderState(ctx);
  if (role === undefined || role.transfer !== undefined) {
    rejectNotLeader(ctx, id);
    return;
  }
  appendAsLeader(ctx, { kind: 'command', data });
  ctx.effects.push({ kind: 'proposed', id, index: ctx.state.log.lastIndex });
}

/** Steps down if no majority has responded within the election timeout. Runs before every input. */
export function checkQuorum(ctx: StepContext): void {
  const role = leaderState(ctx);
  if (role === undefined) return;
  if (
    ctx.now - quorumContactAt(ctx.state, role, ctx.now) <
    ctx.state.timing.electionMs + reconnectSlackMs(ctx) + ctx.slack.responseMs
  )
    return;
  becomeFollower(ctx, 'majority-unreachable');
}

/** Returns the latest time since which a majority, counting the leader itself, has responded. */
export function quorumContactAt(state: RaftState, role: LeaderRole, now: number): number {
  const contactAt = majorityReached(latestConfiguration(state), (id) =>
    id === state.self ? now : (role.progress.get(id)?.lastContactAt ?? Number.NEGATIVE_INFINITY),
  );
  return contactAt ?? now;
}

export function onLeaderTimer(ctx: StepContext): void {
  const role = leaderState(ctx);
  if (role === undefined) return;
  if (ctx.now >= role.heartbeatDueAt) {
    patchLeader(ctx, {
      // A new round distinguishes a rejection of this heartbeat from a delayed earlier one.
      round: role.round + 1,
      isBroadcastDue: true,
      heartbeatDueAt: ctx.now + ctx.state.timing.heartbeatMs,
      progress: new Map([...role.progress].map(([id, value]) => [id, unpauseForRetry(ctx, value)])),
    });
  }
  checkLearnerDeadline(ctx);
  checkTransferDeadline(ctx);
}

/**
 * Unpauses a follower, so that a probe or snapshot chunk that may have been lost is resent. A chunk
 * is resent only after an election timeout and a response to a later heartbeat, because on a slow
 * link the copies would just queue behind the original.
 */
function unpauseForRetry(ctx: StepContext, progress: Progress): Progress {
  const chunk = progress.mode === 'snapshot' ? progress.snapshot : undefined;
  const isChunkInFlight =
    chunk !== undefined &&
    (ctx.now - chunk.sentAt < ctx.state.timing.electionMs || progress.ackedRound <= chunk.round);
  return progress.isPaused && !isChunkInFlight ? { ...progress, isPaused: false } : progress;
}

/**
 * Sends each follower the entries it lacks, or a heartbeat if one is due. Runs once per batch of
 * inputs, so that one message carries all of the batch's proposals.
 */
export function replicate(ctx: StepContext): void {
  const role = leaderState(ctx);
  if (role === undefined) return;
  for (const id of role.progress.keys()) replicateTo(ctx, id, role);
  if (role.isBroadcastDue) patchLeader(ctx, { isBroadcastDue: false });
  dropRemovedMembers(ctx);
}

/**
 * Stops replicating to members that are neither in an active configuration nor a learner. They have
 * just been sent the commit index that covers their removal (rule replicate-to-removed-voter).
 */
function dropRemovedMembers(ctx: StepContext): void {
  const role = leaderState(ctx);
  if (role === undefined) return;
  const active = activeConfigurations(ctx.state);
  const isMember = (id: VoterId) =>
    active.some((configuration) => isVoterIn(configuration, id)) || learnerId(role) === id;
  const kept = [...role.progress].filter(([id]) => isMember(id));
  if (kept.length < role.progress.size) patchLeader(ctx, { progress: new Map(kept) });
}

function learnerId({ change }: LeaderRole): VoterId | undefined {
  return change?.change.kind === 'add' ? change.change.voter.id : undefined;
}

function replicateTo(ctx: StepContext, id: VoterId, role: LeaderRole): void {
  let progress = role.progress.get(id);
  invariant(progress !== undefined, 'every replication target must have a progress entry');
  if (progress.mode !== 'snapshot' && progress.next <= ctx.state.log.base.index) {
    progress = { ...progress, mode: 'snapshot', isPaused: false, snapshot: undefined };
  }
  if (progress.mode === 'snapshot') {
    const isSent = sendChunk(ctx, id, progress);
    if (!isSent && role.isBroadcastDue) sendAppend(ctx, id, { after: logIndex(0), entries: [] });
    return;
  }
  let isSent = false;
  while (maySend(ctx.state, progress)) {
    progress = sendEntries(ctx, id, progress);
    isSent = true;
  }
  if (isSent) setProgress(ctx, id, progress);
  // A heartbeat asserts leadership, carries the commit index and detects lost messages.
  else if (role.isBroadcastDue) {
    sendAppend(ctx, id, { after: logIndex(progress.next - 1), entries: [] });
  }
}

function maySend({ log, timing }: RaftState, progress: Progress): boolean {
  if (progress.next > log.lastIndex) return false;
  return progress.mode === 'probe'
    ? !progress.isPaused
    : progress.inFlightBytes < timing.maxInFlightBytes;
}

function sendEntries(ctx: StepContext, id: VoterId, progress: Progress): Progress {
  const { log, timing } = ctx.state;
  const entries = log.batchFrom(progress.next, timing.maxAppendBytes);
  const last = entries.at(-1)?.index ?? progress.next;
  const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
  sendAppend(ctx, id, { after: logIndex(progress.next - 1), entries });
  return recordSent(progress, { last, bytes });
}

/**
 * Sends in parallel with the leader's own flush. This is safe because the leader counts itself
 * towards a majority only after that flush (rule flush-entries-before-ack).
 */
function sendAppend(
  ctx: StepContext,
  id: VoterId,
  batch: { readonly after: LogIndex; readonly entries: readonly LogEntry[] },
): void {
  const role = leaderState(ctx);
  const { log, commitIndex } = ctx.state;
  const term = batch.after === 0 ? makeTerm(0) : log.termAt(batch.after);
  invariant(
    role !== undefined && term !== undefined,
    'only a Raft leader may send entries, and only uncompacted ones',
  );
  sendBeforeFlush(ctx, id, {
    kind: 'append-request',
    previous: { index: batch.after, term },
    entries: batch.entries,
    commitIndex,
    round: role.round,
  });
}

/**
 * Handles a successful AppendEntries response from the current term. A duplicate or late response
 * only proves that the follower is alive (rule ignore-stale-messages).
 */
export function onAppendAccepted(ctx: StepContext, from: VoterId, response: AppendAccepted): void {
  const progress = leaderState(ctx)?.progress.get(from);
  if (progress === undefined) return;
  const { now, state } = ctx;
  const contacted = recordContact(progress, { now, round: response.round });
  // Ignore a match index beyond the end of the leader's own log.
  const isPossible = response.matchIndex <= state.log.lastIndex;
  setProgress(ctx, from, isPossible ? recordAccepted(contacted, response) : contacted);
  maybeLeaveSnapshotMode(ctx, from);
  maybeCommit(ctx);
  releaseReads(ctx);
  maybePromoteLearner(ctx, from);
  maybeSendTimeoutNow(ctx);
}

export function onAppendRejected(ctx: StepContext, from: VoterId, response: AppendRejected): void {
  const progress = leaderState(ctx)?.progress.get(from);
  if (progress === undefined) return;
  const { now, state } = ctx;
  const agreement = state.log.lastWithTerm(response.hint.index, response.hint.term);
  const updated = recordRejected(progress, response, agreement);
  setProgress(ctx, from, recordContact(updated, { now, round: response.round }));
  releaseReads(ctx);
}

/** Returns a follower to probing after messages to it may have been lost. */
export function onPeerLost(ctx: StepContext, peer: VoterId): void {
  const progress = leaderState(ctx)?.progress.get(peer);
  if (progress !== undefined) setProgress(ctx, peer, resetProgress(progress));
}

/** Resumes log replication once the follower has every entry that was compacted away. */
function maybeLeaveSnapshotMode(ctx: StepContext, from: VoterId): void {
  const progress = leaderState(ctx)?.progress.get(from);
  if (progress?.mode !== 'snapshot' || progress.match < ctx.state.log.base.index) return;
  const { lastContactAt, ackedRound, match } = progress;
  setProgress(ctx, from, {
    mode: 'replicate',
    match,
    next: (match + 1) as typeof match,
    isPaused: false,
    inFlight: [],
    inFlightBytes: 0,
    lastContactAt,
    ackedRound,
    snapshot: undefined,
  });
}

/**
 * Starts a leadership transfer (Raft dissertation §3.10). The leader stops accepting proposals,
 * waits until the target has its whole log, and sends it TimeoutNow. The transfer is aborted after
 * one election timeout.
 */
export function onTransfer(ctx: StepContext, id: RequestId, to: NodeId): void {
  const role = leaderState(ctx);
  const target = latestConfiguration(ctx.state).voters.find(({ nodeId }) => nodeId === to);
  if (role === undefined) {
    rejectNotLeader(ctx, id);
  } else if (target === undefined || role.transfer !== undefined) {
    const reason =
      target === undefined
        ? `node ${to} is not a voter`
        : 'another quorum leadership transfer is in progress';
    ctx.effects.push({ kind: 'rejected', id, code: 'INVALID_VOTERS', reason });
  } else if (target.id === ctx.state.self) {
    ctx.effects.push({ kind: 'done', id });
  } else {
    const deadlineAt = ctx.now + ctx.state.timing.electionMs;
    patchLeader(ctx, { transfer: { id, to: target.id, deadlineAt, isTimeoutNowSent: false } });
    maybeSendTimeoutNow(ctx);
  }
}

function maybeSendTimeoutNow(ctx: StepContext): void {
  const role = leaderState(ctx);
  const transfer = role?.transfer;
  if (role === undefined || transfer === undefined || transfer.isTimeoutNowSent) return;
  if (role.progress.get(transfer.to)?.match !== ctx.state.log.lastIndex) return;
  sendBeforeFlush(ctx, transfer.to, { kind: 'timeout-now' });
  patchLeader(ctx, { transfer: { ...transfer, isTimeoutNowSent: true } });
}

function checkTransferDeadline(ctx: StepContext): void {
  const transfer = leaderState(ctx)?.transfer;
  if (transfer === undefined || ctx.now < transfer.deadlineAt) return;
  patchLeader(ctx, { transfer: undefined });
  const reason = `node ${nodeIdOf(transfer.to)} did not take over quorum leadership within the election timeout`;
  // Not retriable: automatic retries would keep blocking proposals.
  ctx.effects.push({ kind: 'rejected', id: transfer.id, code: 'INVALID_VOTERS', reason });
}
