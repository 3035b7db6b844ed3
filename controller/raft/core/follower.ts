/**
 * The follower's side of AppendEntries.
 *
 * Invariants:
 * 1. Entries at or below the commit index are never truncated.
 * 2. Entries are appended only if the preceding entry matches (the Log Matching property).
 * 3. The response is sent only after the entries are flushed (rule flush-entries-before-ack).
 */

import { invariant } from '../../../proto/model/invariant.ts';
import {
  type LogIndex,
  logIndex,
  term as makeTerm,
  type Term,
} from '../../../proto/model/offset.ts';
import { advanceCommit } from './commit.ts';
import type { LogEntry, LogFragment, LogPosition } from './log.ts';
import type { AppendRequest, Envelope, MessageBody } from './messages.ts';
import { nothingSalvaged, type RaftState } from './state.ts';
import {
  becomeFollower,
  emitEvent,
  patch,
  persistHardState,
  recordLeaderContact,
  type StepContext,
  send,
} from './step-context.ts';
import type { VoterId } from './voter.ts';

export function onAppendRequest(ctx: StepContext, message: Envelope, request: AppendRequest): void {
  if (ctx.state.role.kind === 'leader' || !isWellFormed(message.term, request)) return;
  recordLeaderContact(ctx, message.from, request.commitIndex);
  const { state } = ctx;
  if (reportsConflict(ctx, message.from, [request.previous, ...request.entries])) return;
  const prefixEnd = matchingPrefixEnd(state, request);
  if (prefixEnd === undefined) {
    const { index: rejectedIndex, term } = request.previous;
    const hint = state.log.lastWithTerm(rejectedIndex, term);
    const { round } = request;
    reply(ctx, message.from, { kind: 'append-rejected', rejectedIndex, hint, round });
    return;
  }
  appendEntries(ctx, request.entries);
  // The log matches the leader's up to here. Later entries may be left over from an old leader.
  const matchIndex = logIndex(Math.max(prefixEnd, request.previous.index + request.entries.length));
  const hasAllCommitted =
    matchIndex >= request.commitIndex && ctx.state.log.termAt(request.commitIndex) === message.term;
  maybeClearDamage(ctx, matchIndex, hasAllCommitted);
  advanceCommit(ctx, logIndex(Math.min(request.commitIndex, matchIndex)));
  reply(ctx, message.from, { kind: 'append-accepted', matchIndex, round: request.round });
}

/**
 * Marks the log as damaged if it lacks entries that it once had, as after a restore from an old copy.
 * The member has then forgotten an unknown number of entries and terms (rule detect-rolled-back-voters).
 */
export function onWasStored(ctx: StepContext, had: LogIndex): void {
  const { hard, log } = ctx.state;
  if (had <= Math.max(log.lastIndex, hard.damage?.lostTo ?? 0)) return;
  becomeFollower(ctx, 'rolled-back');
  const damage = { term: makeTerm(Number.MAX_SAFE_INTEGER), lostTo: Number.POSITIVE_INFINITY };
  persistHardState(ctx, { ...hard, damage });
  emitEvent(ctx, { event: 'quorum-rolled-back', lastIndex: log.lastIndex, had });
}

/**
 * Clears the damage marker once the leader has replaced all possibly lost entries
 * (rule damaged-voter-never-leads). If their extent is unknown, that is when the log has all that the
 * leader has committed in its term.
 */
export function maybeClearDamage(
  ctx: StepContext,
  matchIndex: LogIndex,
  hasAllCommitted = false,
): void {
  const { hard, log } = ctx.state;
  if (hard.damage === undefined) return;
  const { lostTo } = hard.damage;
  const coversLoss = Number.isFinite(lostTo) ? matchIndex >= lostTo : hasAllCommitted;
  // In a leader's log, all committed entries of earlier terms precede those of a later term.
  const isLaterTerm = (log.termAt(matchIndex) ?? 0) > hard.damage.term;
  if (!coversLoss && !isLaterTerm) return;
  clearDamage(ctx, matchIndex);
}

export function clearDamage(ctx: StepContext, index: LogIndex): void {
  persistHardState(ctx, { ...ctx.state.hard, damage: undefined });
  patch(ctx, { salvaged: nothingSalvaged });
  emitEvent(ctx, { event: 'quorum-log-repaired', index });
}

/** Responds after the flush, because the response vouches for the contents of the disk. */
export function reply(ctx: StepContext, to: VoterId, body: MessageBody): void {
  send(ctx, to, body);
}

/** Runs the consistency check. Returns an index up to which the logs match, if it passes. */
function matchingPrefixEnd(state: RaftState, { previous }: AppendRequest): LogIndex | undefined {
  // By Leader Completeness, committed entries are in the log of every later leader.
  if (previous.index <= state.commitIndex) return state.commitIndex;
  return state.log.termAt(previous.index) === previous.term ? previous.index : undefined;
}

/**
 * Reports whether a position in the leader's log contradicts a committed entry. Only a quorum that
 * has lost committed entries can elect such a leader (rule halt-on-forks).
 */
export function reportsConflict(
  ctx: StepContext,
  leader: VoterId,
  positions: readonly LogPosition[],
): boolean {
  const conflict = positions.find((position) => contradictsCommitted(ctx.state, position));
  if (conflict === undefined) return false;
  emitEvent(ctx, { event: 'quorum-log-conflict', leader, index: conflict.index });
  return true;
}

export function contradictsCommitted(
  { log, commitIndex }: RaftState,
  { index, term }: LogPosition,
): boolean {
  if (index > commitIndex) return term < (log.termAt(commitIndex) ?? 0);
  return term !== (log.termAt(index) ?? term);
}

/** Appends the entries that the log lacks, after truncating any conflicting suffix. */
export function appendEntries(ctx: StepContext, entries: readonly LogEntry[]): void {
  const { log, commitIndex } = ctx.state;
  const first = entries.findIndex(
    ({ index, term }) => index > commitIndex && log.termAt(index) !== term,
  );
  const missing = first < 0 ? [] : entries.slice(first);
  const from = missing[0]?.index;
  if (from === undefined) return;
  // An entry that conflicts with the leader's is removed with all that follow it (Raft §5.3).
  if (from <= log.lastIndex) truncate(ctx, from);
  const configurations = missing.flatMap(({ index, body }) =>
    body.kind === 'config' ? [{ index, voters: body.voters }] : [],
  );
  patch(ctx, {
    log: ctx.state.log.append(missing),
    configurations: [...ctx.state.configurations, ...configurations],
  });
  ctx.effects.push({ kind: 'append', entries: missing });
}

/** Truncating a configuration entry restores the previous configuration (rule one-voter-change-at-a-time). */
function truncate(ctx: StepContext, from: LogIndex): void {
  const { log, commitIndex, configurations, flushedIndex } = ctx.state;
  invariant(from > commitIndex, 'committed Raft entries must not be truncated');
  emitEvent(ctx, { event: 'quorum-log-truncated', from, to: log.lastIndex });
  patch(ctx, {
    log: log.truncateFrom(from),
    configurations: configurations.filter(({ index }) => index < from),
    flushedIndex: logIndex(Math.min(flushedIndex, from - 1)),
  });
  ctx.effects.push({ kind: 'truncate', from, lastTerm: ctx.state.log.lastTerm });
}

/** Checks that indexes are contiguous, and that terms never decrease or exceed the leader's. */
export function isWellFormed(term: Term, { previous, entries }: LogFragment): boolean {
  let last: LogPosition = previous;
  for (const entry of entries) {
    if (entry.index !== last.index + 1 || entry.term < last.term || entry.term > term) return false;
    last = entry;
  }
  return previous.term <= term;
}
