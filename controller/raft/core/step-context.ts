/**
 * The working state of one Raft step, and the operations that all roles share. A context never
 * outlives its step, so handlers can mutate it while `step` as a whole stays pure.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import { reconnectMs } from '../../../proto/model/network/round-trip.ts';
import { type LogIndex, logIndex, type Term } from '../../../proto/model/offset.ts';
import type { Effect, RaftEvent } from './effects.ts';
import { type DiskSlack, type Input, type RequestId } from './inputs.ts';
import type { EntryBody } from './log.ts';
import type { MessageBody } from './messages.ts';
import type { Progress } from './progress.ts';
import type { HardState, LeaderRole, RaftState } from './state.ts';
import type { Configuration, VoterId } from './voter.ts';

export interface StepContext {
  state: RaftState;
  readonly now: number;
  readonly random: number;
  readonly slack: DiskSlack;
  readonly roundTripMs: number;
  readonly effects: Effect[];
}

const noSlack: DiskSlack = { responseMs: 0, campaignMs: 0 };

export function createContext(state: RaftState, input: Input, effects: Effect[]): StepContext {
  const { now, random, roundTripMs = 0 } = input;
  return { state, now, random, slack: input.slack ?? noSlack, roundTripMs, effects };
}

export function patch(ctx: StepContext, change: Partial<RaftState>): void {
  ctx.state = { ...ctx.state, ...change };
}

/** Returns the leader state, or undefined if this member is not the leader. */
export function leaderState(ctx: StepContext): LeaderRole | undefined {
  return ctx.state.role.kind === 'leader' ? ctx.state.role : undefined;
}

export function patchLeader(ctx: StepContext, change: Partial<LeaderRole>): void {
  const role = leaderState(ctx);
  invariant(role !== undefined, 'leader state must be read only on the Raft leader');
  patch(ctx, { role: { ...role, ...change } });
}

export function setProgress(ctx: StepContext, id: VoterId, progress: Progress): void {
  const role = leaderState(ctx);
  invariant(role !== undefined, 'follower progress must be read only on the Raft leader');
  invariant(
    progress.mode === 'snapshot' || progress.match < progress.next,
    "a follower's next index must be above its match index",
  );
  patchLeader(ctx, { progress: new Map(role.progress).set(id, progress) });
}

/** Returns the configuration in effect: the latest one, committed or not (rule one-voter-change-at-a-time). */
export function latestConfiguration(state: RaftState): Configuration {
  const latest = state.configurations.at(-1);
  invariant(
    latest !== undefined,
    'a Raft node must have a voter configuration, even if it is empty',
  );
  return latest;
}

/** Returns the last committed configuration and any later ones. Each may still form a majority. */
export function activeConfigurations(state: RaftState): readonly Configuration[] {
  const { configurations, commitIndex } = state;
  const inForce = configurations.findLastIndex(({ index }) => index <= commitIndex);
  return configurations.slice(Math.max(0, inForce));
}

/** Writes the term, vote and damage marker atomically (rule durable-term-and-vote). */
export function persistHardState(ctx: StepContext, hard: HardState): void {
  patch(ctx, { hard });
  ctx.effects.push({ kind: 'persist-hard-state', hard });
}

/** Sends after everything that this step persists is flushed. */
export function send(ctx: StepContext, to: VoterId, body: MessageBody): void {
  pushMessage(ctx, to, body, false);
}

/** Sends without waiting for the flush. The message must claim nothing about the local disk. */
export function sendBeforeFlush(ctx: StepContext, to: VoterId, body: MessageBody): void {
  pushMessage(ctx, to, body, true);
}

export function emitEvent(ctx: StepContext, event: RaftEvent): void {
  ctx.effects.push({ kind: 'event', event });
}

/** Returns a random time between one and two election timeouts from now, plus any slack. */
export function nextElectionAt(ctx: StepContext): number {
  const timeoutMs = Math.floor(ctx.state.timing.electionMs * (1 + ctx.random));
  return ctx.now + timeoutMs + reconnectSlackMs(ctx) + ctx.slack.campaignMs;
}

/**
 * How much longer than the election timeout distant voters may be silent, so that a reset of their
 * connections does not depose a healthy leader (rule step-down-without-majority). The cap limits the harm of a wrong
 * measurement. A leader whose process has exited is replaced without this wait.
 */
export function reconnectSlackMs({ state, roundTripMs }: StepContext): number {
  return Math.min(state.timing.electionMs, Math.floor(reconnectMs(roundTripMs)));
}

function pushMessage(
  ctx: StepContext,
  to: VoterId,
  body: MessageBody,
  isBeforeFlush: boolean,
): void {
  const { self, hard } = ctx.state;
  const message = { from: self, to, term: hard.term, body };
  ctx.effects.push({ kind: 'send', message, isBeforeFlush });
}

/** Appends an entry of the current term to the leader's log. */
export function appendAsLeader(ctx: StepContext, body: EntryBody): void {
  const { log, hard, configurations } = ctx.state;
  const index = logIndex(log.lastIndex + 1);
  const entry = { index, term: hard.term, body };
  patch(ctx, { log: log.append([entry]) });
  if (body.kind === 'config') {
    patch(ctx, { configurations: [...configurations, { index, voters: body.voters }] });
  }
  ctx.effects.push({ kind: 'append', entries: [entry] });
}

/** If `term` is higher, becomes a follower in that term and clears the vote (rule durable-term-and-vote). */
export function adoptTerm(ctx: StepContext, term: Term): void {
  if (term <= ctx.state.hard.term) return;
  becomeFollower(ctx, 'higher-term');
  persistHardState(ctx, { ...ctx.state.hard, term, vote: undefined });
  patch(ctx, {
    leader: undefined,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    incoming: undefined,
  });
}

/** Becomes a follower without changing the term. */
export function becomeFollower(
  ctx: StepContext,
  reason: Extract<RaftEvent, { event: 'quorum-stepped-down' }>['reason'],
): void {
  const role = leaderState(ctx);
  patch(ctx, { role: { kind: 'follower' } });
  if (role === undefined) return;
  settleRequests(ctx, role);
  patch(ctx, {
    leader: undefined,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    electionDueAt: nextElectionAt(ctx),
  });
  emitEvent(ctx, { event: 'quorum-stepped-down', term: ctx.state.hard.term, reason });
}

/** Records a message from the current leader and resets the election timer. */
export function recordLeaderContact(ctx: StepContext, from: VoterId, committed: LogIndex): void {
  const isKnown = ctx.state.leader === from;
  patch(ctx, {
    leader: from,
    leaderContactAt: ctx.now,
    leaderCommit: logIndex(Math.max(ctx.state.leaderCommit, committed)),
    electionDueAt: nextElectionAt(ctx),
    role: { kind: 'follower' },
  });
  if (!isKnown)
    emitEvent(ctx, { event: 'quorum-following', term: ctx.state.hard.term, leader: from });
}

export function rejectNotLeader(ctx: StepContext, id: RequestId): void {
  const reason =
    leaderState(ctx) === undefined
      ? 'this controller is not the quorum leader'
      : 'this controller is transferring quorum leadership';
  ctx.effects.push({ kind: 'rejected', id, code: 'NOT_CONTROLLER', reason });
}

/** Settles the requests of a leader that steps down. The driver fails pending proposals. */
function settleRequests(ctx: StepContext, role: LeaderRole): void {
  const reason = 'this controller lost quorum leadership';
  for (const { id } of role.reads) {
    ctx.effects.push({ kind: 'rejected', id, code: 'NOT_CONTROLLER', reason });
  }
  if (role.change !== undefined) {
    const code = role.change.index === undefined ? 'NOT_CONTROLLER' : 'OUTCOME_UNKNOWN';
    ctx.effects.push({ kind: 'rejected', id: role.change.id, code, reason });
  }
  // A transfer counts as complete once the leader has stepped down, whoever wins.
  if (role.transfer !== undefined) ctx.effects.push({ kind: 'done', id: role.transfer.id });
}
