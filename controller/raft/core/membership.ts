/**
 * Single-server membership changes (Raft dissertation §4.1, rule one-voter-change-at-a-time).
 *
 * A new voter first catches up as a learner, which receives the log but does not count towards any
 * majority. The leader then appends the new configuration, which takes effect on each member as
 * soon as it is in that member's log.
 *
 * Invariants:
 * 1. Consecutive configurations differ by one voter or one address, so their majorities overlap.
 * 2. At most one configuration is uncommitted.
 * 3. A leader appends a configuration only after it has committed an entry in its own term. Until
 *    then, an earlier leader's change may still be undecided.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import { logIndex } from '../../../proto/model/offset.ts';
import type { RequestId, VoterChange } from './inputs.ts';
import { createProgress } from './progress.ts';
import type { LeaderRole, PendingChange, RaftState } from './state.ts';
import {
  appendAsLeader,
  becomeFollower,
  emitEvent,
  latestConfiguration,
  leaderState,
  patchLeader,
  rejectNotLeader,
  type StepContext,
  sendBeforeFlush,
  setProgress,
} from './step-context.ts';
import { type Configuration, isVoterIn, type Voter } from './voter.ts';

/** The time a learner has to catch up, in election timeouts. */
const maxCatchUpTimeouts = 20;

export function onChangeVoters(ctx: StepContext, id: RequestId, change: VoterChange): void {
  const role = leaderState(ctx);
  if (role === undefined || role.transfer !== undefined) {
    rejectNotLeader(ctx, id);
    return;
  }
  const reason = validateChange(ctx.state, role, change);
  if (reason !== undefined) {
    ctx.effects.push({ kind: 'rejected', id, code: 'INVALID_VOTERS', reason });
    return;
  }
  if (isAlreadyApplied(ctx.state, change)) {
    ctx.effects.push({ kind: 'done', id });
    return;
  }
  beginChange(ctx, id, change);
}

/**
 * Promotes a learner that finished a catch-up round within one election timeout. A slower learner
 * starts another round (Raft dissertation §4.2.1).
 */
export function maybePromoteLearner(ctx: StepContext, from: Voter['id']): void {
  const role = leaderState(ctx);
  const pending = role?.change;
  if (pending?.change.kind !== 'add' || pending.index !== undefined) return;
  // An entry appended during a transfer would leave the target behind, and it would lose.
  if (role?.transfer !== undefined) return;
  const { voter } = pending.change;
  const progress = role?.progress.get(voter.id);
  if (voter.id !== from || progress === undefined || progress.match < pending.target) return;
  const isQuick = ctx.now - pending.roundStartedAt <= ctx.state.timing.electionMs;
  if (isQuick) appendConfiguration(ctx, pending);
  else {
    const target = ctx.state.log.lastIndex;
    patchLeader(ctx, { change: { ...pending, target, roundStartedAt: ctx.now } });
  }
}

/** Aborts the change if the learner has missed its deadline. The voter set stays as it was. */
export function checkLearnerDeadline(ctx: StepContext): void {
  const role = leaderState(ctx);
  const pending = role?.change;
  if (role === undefined || pending?.change.kind !== 'add') return;
  if (pending.index !== undefined || ctx.now < pending.deadlineAt) return;
  const progress = new Map(role.progress);
  progress.delete(pending.change.voter.id);
  patchLeader(ctx, { change: undefined, progress });
  const reason = `node ${pending.change.voter.nodeId} did not catch up with the metadata log in time and was not added as a voter`;
  ctx.effects.push({ kind: 'rejected', id: pending.id, code: 'INVALID_VOTERS', reason });
}

/** Completes the pending change. A leader that has removed itself steps down at this point. */
export function onConfigurationCommitted(ctx: StepContext, configuration: Configuration): void {
  const { index, voters } = configuration;
  emitEvent(ctx, { event: 'quorum-voters', index, voters: voters.map(({ id }) => id) });
  const role = leaderState(ctx);
  if (role === undefined) return;
  if (role.change?.index === index) {
    ctx.effects.push({ kind: 'done', id: role.change.id });
    patchLeader(ctx, { change: undefined });
  }
  if (isVoterIn(latestConfiguration(ctx.state), ctx.state.self)) return;
  promptSuccessor(ctx, role);
  becomeFollower(ctx, 'removed');
}

function validateChange(
  state: RaftState,
  role: LeaderRole,
  change: VoterChange,
): string | undefined {
  const latest = latestConfiguration(state);
  const isPending = role.change !== undefined || latest.index > state.commitIndex;
  if (isPending) return 'another voter change is in progress; retry when it has finished';
  if (state.commitIndex < role.termStart) {
    return 'the new quorum leader has not committed an entry in its term yet; retry shortly';
  }
  if (change.kind === 'remove') {
    return latest.voters.length === 1 ? 'the last voter cannot be removed' : undefined;
  }
  const { nodeId, id } = change.voter;
  const other = latest.voters.find((voter) => voter.nodeId === nodeId && voter.id !== id);
  return other === undefined
    ? undefined
    : `node ${nodeId} is already a voter with a different storage ID; remove that voter first`;
}

function isAlreadyApplied(state: RaftState, change: VoterChange): boolean {
  const latest = latestConfiguration(state);
  if (change.kind === 'remove') return !isVoterIn(latest, change.id);
  const { id, host, port } = change.voter;
  const existing = latest.voters.find((voter) => voter.id === id);
  return existing?.host === host && existing.port === port;
}

function beginChange(ctx: StepContext, id: RequestId, change: VoterChange): void {
  const { log, timing } = ctx.state;
  const pending: PendingChange = {
    id,
    change,
    index: undefined,
    target: log.lastIndex,
    roundStartedAt: ctx.now,
    deadlineAt: ctx.now + timing.electionMs * maxCatchUpTimeouts,
  };
  // Only a new voter has to catch up. Removals and address changes are appended immediately.
  if (change.kind === 'remove' || isVoterIn(latestConfiguration(ctx.state), change.voter.id)) {
    appendConfiguration(ctx, pending);
    return;
  }
  patchLeader(ctx, { change: pending });
  setProgress(ctx, change.voter.id, createProgress(logIndex(log.lastIndex + 1), ctx.now));
  // The learner's response to this heartbeat reveals how far behind it is.
  patchLeader(ctx, { isBroadcastDue: true });
}

function appendConfiguration(ctx: StepContext, pending: PendingChange): void {
  const { voters, index } = latestConfiguration(ctx.state);
  const settledAt = Math.max(index, leaderState(ctx)?.termStart ?? Infinity);
  invariant(
    settledAt <= ctx.state.commitIndex,
    'voters change only after earlier changes are decided',
  );
  const { change } = pending;
  const id = change.kind === 'add' ? change.voter.id : change.id;
  const others = voters.filter((voter) => voter.id !== id);
  appendAsLeader(ctx, {
    kind: 'config',
    voters: change.kind === 'add' ? [...others, change.voter] : others,
  });
  patchLeader(ctx, { change: { ...pending, index: ctx.state.log.lastIndex } });
}

/** Sends TimeoutNow to the most up-to-date voter, which saves an election timeout. */
function promptSuccessor(ctx: StepContext, role: LeaderRole): void {
  let best: { readonly id: Voter['id']; readonly match: number } | undefined;
  for (const { id } of latestConfiguration(ctx.state).voters) {
    const match = role.progress.get(id)?.match ?? 0;
    if (best === undefined || match > best.match) best = { id, match };
  }
  if (best !== undefined) sendBeforeFlush(ctx, best.id, { kind: 'timeout-now' });
}
