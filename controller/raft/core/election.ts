/**
 * Leader election: campaigning and voting.
 *
 * A member first runs a pre-vote, and increments its term only if a majority would vote for it. A
 * partitioned member can therefore rejoin without deposing a healthy leader (rule pre-vote-changes-nothing).
 *
 * Invariants:
 * 1. A member votes at most once per term, and persists the vote before sending it (rule durable-term-and-vote).
 * 2. A member votes only for candidates whose log is at least as up to date as its own.
 * 3. A member with a damaged log does not campaign, and votes only as its whole log would have
 *    (rule damaged-voter-never-leads).
 */
import { term as makeTerm } from '../../../proto/model/offset.ts';
import { becomeLeader } from './leader.ts';
import { isUpToDate, type LogPosition } from './log.ts';
import type {
  Envelope,
  PreVoteRequest,
  PreVoteResponse,
  VoteRequest,
  VoteResponse,
} from './messages.ts';
import type { RaftState } from './state.ts';
import {
  activeConfigurations,
  adoptTerm,
  becomeFollower,
  emitEvent,
  latestConfiguration,
  nextElectionAt,
  patch,
  persistHardState,
  type StepContext,
  send,
  sendBeforeFlush,
} from './step-context.ts';
import { type Configuration, isMajority, isVoterIn, type VoterId } from './voter.ts';

/** The delay before campaigning when there is clearly no leader, in election timeouts. */
const fastElectionFraction = 0.1;
/** The largest factor by which consecutive failed elections extend a candidate's timeout. */
const maxBackoffFactor = 4;

/** Starts an election if this member is allowed to. A leadership transfer skips the pre-vote. */
export function campaign(ctx: StepContext, reason: 'timeout' | 'transfer'): void {
  const { state } = ctx;
  patch(ctx, { electionDueAt: nextCampaignAt(ctx) });
  if (!mayCampaign(state)) return;
  const isLeaderless = reason === 'timeout' && state.leader === undefined;
  const isOnlyVoter = latestConfiguration(state).voters.length === 1;
  const trigger = isOnlyVoter ? 'only-voter' : isLeaderless ? 'no-leader' : reason;
  if (reason === 'transfer') return becomeCandidate(ctx, true);

  const attempt = state.campaign + 1;
  const granted = new Set([state.self]);
  const since = state.role.kind === 'pre-candidate' ? state.role.since : ctx.now;
  const role = { kind: 'pre-candidate', granted, since } as const;
  patch(ctx, { campaign: attempt, leader: undefined, role });
  emitEvent(ctx, {
    event: 'quorum-campaign',
    term: state.hard.term,
    isPreVote: true,
    reason: trigger,
  });
  requestVotes(ctx, { kind: 'pre-vote-request', campaign: attempt, last: state.log.last });
  maybeBecomeCandidate(ctx);
}

export function onPreVoteRequest(ctx: StepContext, from: VoterId, request: PreVoteRequest): void {
  const { state } = ctx;
  const isGranted = wouldVote(ctx, from, request);
  // A pre-vote changes no state, so the response need not wait for a flush.
  sendBeforeFlush(ctx, from, { kind: 'pre-vote-response', campaign: request.campaign, isGranted });
  // The rival may have rejected our pre-vote while it still had contact with the leader. Its own
  // request shows that it no longer does. If we outrank it (a better log, or an equal log and a
  // lower ID), repeat our request now instead of waiting for the next campaign.
  const { role, campaign: attempt, log } = state;
  const outranksRival = !isUpToDate(request.last, log.last) || from > state.self;
  if (isGranted || role.kind !== 'pre-candidate' || !outranksRival) return;
  sendBeforeFlush(ctx, from, { kind: 'pre-vote-request', campaign: attempt, last: log.last });
}

export function onPreVoteResponse(
  ctx: StepContext,
  message: Envelope,
  response: PreVoteResponse,
): void {
  adoptTerm(ctx, message.term);
  const { role, campaign: attempt, timing } = ctx.state;
  if (role.kind !== 'pre-candidate' || !response.isGranted) return;
  // This grant is for an earlier attempt. The current response will be just as slow, so extend the
  // timeout.
  if (response.campaign !== attempt)
    return patch(ctx, { electionDueAt: ctx.now + timing.electionMs });
  const granted = new Set(role.granted).add(message.from);
  patch(ctx, { role: { ...role, granted } });
  maybeBecomeCandidate(ctx);
}

export function onVoteRequest(ctx: StepContext, message: Envelope, request: VoteRequest): void {
  // While the leader is alive, removed or unknown members must not raise the term (rule outsiders-cannot-raise-term).
  if (!request.isTransfer && hasRecentLeaderContact(ctx)) return;
  adoptTerm(ctx, message.term);
  const { hard, role } = ctx.state;
  const isCurrent = message.term === hard.term;
  const isVoteAvailable = hard.vote === undefined || hard.vote === message.from;
  const isGranted =
    isCurrent && isVoteAvailable && role.kind !== 'leader' && mayVoteFor(ctx.state, request.last);
  if (isGranted) {
    persistHardState(ctx, { ...hard, vote: message.from });
    patch(ctx, { electionDueAt: nextElectionAt(ctx) });
  }
  // Respond only after the flush, or a restart could lead to a second vote (rule durable-term-and-vote).
  send(ctx, message.from, { kind: 'vote-response', isGranted });
}

export function onVoteResponse(ctx: StepContext, from: VoterId, response: VoteResponse): void {
  const { role } = ctx.state;
  if (role.kind !== 'candidate' || !response.isGranted) return;
  patch(ctx, { role: { ...role, granted: new Set(role.granted).add(from) } });
  maybeBecomeLeader(ctx);
}

/** Handles the exit of a peer's process. If it was the leader, brings the election forward. */
export function onPeerGone(ctx: StepContext, peer: VoterId): void {
  const { leader, timing, role } = ctx.state;
  if (leader === undefined || leader !== peer || role.kind === 'leader') return;
  // Jitter keeps the followers from all campaigning at once.
  const jitterMs = Math.floor(timing.electionMs * fastElectionFraction * ctx.random);
  patch(ctx, {
    leader: undefined,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    electionDueAt: Math.min(ctx.state.electionDueAt, ctx.now + jitterMs + ctx.slack.campaignMs),
  });
}

/** Whether this member is the leader, or had contact with one within the election timeout. */
function hasRecentLeaderContact(ctx: StepContext): boolean {
  const { role, leaderContactAt: leaderHeardAt, timing } = ctx.state;
  return role.kind === 'leader' || ctx.now - leaderHeardAt < timing.electionMs;
}

function wouldVote(ctx: StepContext, from: VoterId, request: PreVoteRequest): boolean {
  const { state } = ctx;
  if (hasRecentLeaderContact(ctx)) return false;
  if (!mayVoteFor(state, request.last)) return false;
  // Two pre-candidates with equal logs would split the vote, so the lower ID takes priority. The
  // priority lapses after one election timeout, because only the other one may reach a majority.
  const { role, log, timing } = state;
  const isRecentPreCandidate =
    role.kind === 'pre-candidate' && ctx.now - role.since < timing.electionMs;
  const isRival = isRecentPreCandidate && isUpToDate(log.last, request.last);
  return !isRival || from < state.self;
}

/** Applies the election restriction (Raft §5.4.1). A damaged log abstains unless its former end is known. */
function mayVoteFor({ hard, log }: RaftState, candidateLast: LogPosition): boolean {
  const formerLast = hard.damage?.last;
  const coversLoss = formerLast !== undefined && isUpToDate(candidateLast, formerLast);
  if (hard.damage !== undefined && !coversLoss) return false;
  return isUpToDate(candidateLast, log.last);
}

function maybeBecomeCandidate(ctx: StepContext): void {
  const { role } = ctx.state;
  if (role.kind !== 'pre-candidate') return;
  if (isMajority(latestConfiguration(ctx.state), role.granted)) becomeCandidate(ctx, false);
}

/**
 * Increments the term and votes for itself. Both are flushed before requests go out (rule durable-term-and-vote).
 */
function becomeCandidate(ctx: StepContext, isTransfer: boolean): void {
  const { self, hard, log } = ctx.state;
  const term = makeTerm(hard.term + 1);
  becomeFollower(ctx, 'higher-term');
  persistHardState(ctx, { ...hard, term, vote: self });
  patch(ctx, {
    role: { kind: 'candidate', granted: new Set([self]), isTransfer },
    leader: undefined,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    incoming: undefined,
    // Back off: a vote takes two sequential flushes, so with slow disks a fixed timeout could fail
    // every election.
    electionDueAt:
      nextCampaignAt(ctx, Math.min(term - log.last.term, maxBackoffFactor)) + ctx.slack.responseMs,
  });
  emitEvent(ctx, {
    event: 'quorum-campaign',
    term,
    isPreVote: false,
    reason: isTransfer ? 'transfer' : 'pre-vote-won',
  });
  requestVotes(ctx, { kind: 'vote-request', last: log.last, isTransfer });
  maybeBecomeLeader(ctx);
}

function maybeBecomeLeader(ctx: StepContext): void {
  const { role } = ctx.state;
  if (role.kind !== 'candidate') return;
  if (isMajority(latestConfiguration(ctx.state), role.granted)) becomeLeader(ctx, role.granted);
}

/**
 * A voter in any active configuration may campaign: a voter that is being removed may be the only
 * one left with an up-to-date log (Raft dissertation §4.2.2).
 */
function mayCampaign(state: RaftState): boolean {
  if (state.hard.halt !== undefined) return false;
  const isUndamaged = state.hard.damage === undefined;
  const includesSelf = (configuration: Configuration) => isVoterIn(configuration, state.self);
  return (
    state.role.kind !== 'leader' && isUndamaged && activeConfigurations(state).some(includesSelf)
  );
}

function requestVotes(ctx: StepContext, request: PreVoteRequest | VoteRequest): void {
  for (const { id } of latestConfiguration(ctx.state).voters) {
    if (id !== ctx.state.self) send(ctx, id, request);
  }
}

/**
 * Returns when to retry a failed election: on average half an election timeout after the responses
 * are due. A new cluster retries sooner, because its voters start within moments of each other.
 */
function nextCampaignAt(ctx: StepContext, backoffFactor = 1): number {
  const { timing } = ctx.state;
  const meanMs =
    timing.electionMs * (isFreshlyBootstrapped(ctx.state) ? fastElectionFraction : 0.5);
  return ctx.now + Math.ceil(ctx.roundTripMs + backoffFactor * meanMs * (0.5 + ctx.random));
}

/** Whether this member has seen only term 1, which is reserved for the bootstrap entries. */
export function isFreshlyBootstrapped({ hard, log, snapshot }: RaftState): boolean {
  return (
    hard.term === 1 && hard.vote === undefined && log.last.term === 1 && snapshot === undefined
  );
}
