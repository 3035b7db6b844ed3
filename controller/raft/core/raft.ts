/**
 * The entry point of the Raft core. {@link step} is a pure function from a state and a batch of
 * inputs to a new state and a list of effects. This file only dispatches.
 *
 * Messages from peers never make it throw. Late, duplicate, misaddressed and impossible messages
 * are ignored (rule ignore-stale-messages).
 */

import { type LogIndex, logIndex } from '../../../proto/model/offset.ts';
import { onFlushed } from './commit.ts';
import type { Effect, Snapshot } from './effects.ts';
import {
  campaign,
  isFreshlyBootstrapped,
  onPeerGone,
  onPreVoteRequest,
  onPreVoteResponse,
  onVoteRequest,
  onVoteResponse,
} from './election.ts';
import { onAppendRequest, onWasStored } from './follower.ts';
import type { Input } from './inputs.ts';
import {
  checkQuorum,
  onAppendAccepted,
  onAppendRejected,
  onLeaderTimer,
  onPeerLost,
  onPropose,
  onTransfer,
  replicate,
} from './leader.ts';
import { type LogEntry, LogView } from './log.ts';
import { onChangeVoters } from './membership.ts';
import type { Envelope } from './messages.ts';
import { onRead } from './read-index.ts';
import {
  askIfUnknown,
  onRepairChunk,
  onRepairEntries,
  onRepairRequest,
  startRepair,
} from './repair.ts';
import { onSnapshotChunk, onSnapshotProgress, onSnapshotTaken } from './snapshot.ts';
import {
  type HardState,
  nothingSalvaged,
  type RaftState,
  type RaftTiming,
  type Salvaged,
} from './state.ts';
import {
  adoptTerm,
  becomeFollower,
  createContext,
  latestConfiguration,
  patch,
  persistHardState,
  type StepContext,
  send,
} from './step-context.ts';
import type { VoterId } from './voter.ts';

/** A member's settings and the state loaded from its store. */
export interface MemberOptions {
  readonly self: VoterId;
  readonly timing: RaftTiming;
  readonly hard: HardState;
  readonly snapshot: Snapshot | undefined;
  /** The position before the first entry; at or before the snapshot. */
  readonly base: { readonly index: LogIndex; readonly term: HardState['term'] };
  readonly entries: readonly LogEntry[];
  readonly salvaged?: Salvaged | undefined;
  /** The stored commit index, if any. */
  readonly commitIndex?: LogIndex | undefined;
  readonly now: number;
  readonly random: number;
}

/** Messages with a higher term are ignored, since the next term would overflow (rule exact-terms-and-epochs). */
const maxTerm = Number.MAX_SAFE_INTEGER - 1;

export function createMember(options: MemberOptions): RaftState {
  const { self, timing, hard, snapshot, entries, now } = options;
  const log = LogView.from(options.base, entries);
  const snapshotIndex = snapshot?.index ?? logIndex(0);
  const configurations = entries.flatMap(({ index, body }) =>
    body.kind === 'config' && index > snapshotIndex ? [{ index, voters: body.voters }] : [],
  );
  const state: RaftState = {
    self,
    timing,
    hard,
    log,
    snapshot,
    configurations: [{ index: snapshotIndex, voters: snapshot?.voters ?? [] }, ...configurations],
    commitIndex: logIndex(
      Math.max(snapshotIndex, Math.min(options.commitIndex ?? 0, log.lastIndex)),
    ),
    flushedIndex: log.lastIndex,
    leader: undefined,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    leaderCommit: snapshotIndex,
    // After a start, wait for only a few heartbeats. Campaigning early is harmless: if there is a
    // leader, the other voters reject the pre-vote (rule pre-vote-changes-nothing).
    electionDueAt: now + Math.floor(timing.electionMs * (0.25 + 0.5 * options.random)),
    campaign: 0,
    incoming: undefined,
    salvaged: options.salvaged ?? nothingSalvaged,
    role: { kind: 'follower' },
  };
  // A sole voter campaigns immediately.
  const [first, ...others] = latestConfiguration(state).voters;
  if (first?.id !== self) return state;
  if (others.length === 0) return { ...state, electionDueAt: now };
  // A new cluster has no leader to wait for, so its first voter campaigns almost immediately.
  return isFreshlyBootstrapped(state)
    ? { ...state, electionDueAt: now + Math.floor(timing.electionMs * firstElectionFraction) }
    : state;
}

/** The time that a new cluster's voters get to reconnect, in election timeouts. */
const firstElectionFraction = 0.02;

/** Handles `inputs` in order, then replicates once for the whole batch. */
export function step(
  state: RaftState,
  inputs: readonly Input[],
): readonly [RaftState, readonly Effect[]] {
  const effects: Effect[] = [];
  let current = state;
  let ctx: StepContext | undefined;
  for (const input of inputs) {
    ctx = createContext(current, input, effects);
    // A stalled leader may have been replaced, so check before handling the input (rule step-down-without-majority).
    checkQuorum(ctx);
    handleInput(ctx, input);
    current = ctx.state;
  }
  if (ctx === undefined) return [current, effects];
  replicate(ctx);
  return [ctx.state, effects];
}

/** Returns the time at which the member needs its next `timer` input. */
export function nextTimerAt(state: RaftState): number {
  return state.role.kind === 'leader' ? state.role.heartbeatDueAt : state.electionDueAt;
}

function handleInput(ctx: StepContext, input: Input): void {
  switch (input.kind) {
    case 'timer':
      return onTimer(ctx);
    case 'message':
      return onMessage(ctx, input.message);
    case 'propose':
      return onPropose(ctx, input.id, input.data);
    case 'read':
      return onRead(ctx, input.id);
    case 'change-voters':
      return onChangeVoters(ctx, input.id, input.change);
    case 'transfer':
      return onTransfer(ctx, input.id, input.to);
    case 'flushed':
      return onFlushed(ctx, input.last);
    case 'peer-lost':
      return onPeerLost(ctx, input.peer);
    case 'peer-gone':
      return onPeerGone(ctx, input.peer);
    case 'halt':
      return onHalt(ctx, input.reason);
    case 'was-stored':
      return onWasStored(ctx, input.index);
    case 'snapshot-taken':
      return onSnapshotTaken(ctx, input);
  }
}

function onHalt(ctx: StepContext, halt: Uint8Array | undefined): void {
  persistHardState(ctx, { ...ctx.state.hard, halt });
  if (halt === undefined) return;
  becomeFollower(ctx, 'halted');
  patch(ctx, { leader: undefined });
}

function onTimer(ctx: StepContext): void {
  if (ctx.state.role.kind === 'leader') onLeaderTimer(ctx);
  else if (ctx.now >= ctx.state.electionDueAt) {
    startRepair(ctx);
    campaign(ctx, 'timeout');
  }
}

function onMessage(ctx: StepContext, message: Envelope): void {
  const { self, hard } = ctx.state;
  // `to` includes the storage ID, so messages for this node's previous disk are dropped
  // (rule voter-includes-storage-id).
  if (message.to !== self || message.from === self || message.term > maxTerm) return;
  const { body } = message;
  if (body.kind === 'pre-vote-request' || body.kind === 'repair-request')
    askIfUnknown(ctx, message.from);
  // These handlers decide for themselves whether to adopt the sender's term.
  if (body.kind === 'pre-vote-request') return onPreVoteRequest(ctx, message.from, body);
  if (body.kind === 'pre-vote-response') return onPreVoteResponse(ctx, message, body);
  if (body.kind === 'vote-request') return onVoteRequest(ctx, message, body);
  if (body.kind === 'repair-request') return onRepairRequest(ctx, message.from, body);
  if (body.kind === 'repair-entries') return onRepairEntries(ctx, message, body);
  if (body.kind === 'repair-chunk') return onRepairChunk(ctx, message, body);
  adoptTerm(ctx, message.term);
  if (message.term < hard.term) return onStaleTermMessage(ctx, message);
  onCurrentTermMessage(ctx, message);
}

function onCurrentTermMessage(ctx: StepContext, message: Envelope): void {
  const { body, from } = message;
  switch (body.kind) {
    case 'vote-response':
      return onVoteResponse(ctx, from, body);
    case 'append-request':
      return onAppendRequest(ctx, message, body);
    case 'append-accepted':
      return onAppendAccepted(ctx, from, body);
    case 'append-rejected':
      return onAppendRejected(ctx, from, body);
    case 'snapshot-chunk':
      return onSnapshotChunk(ctx, message, body);
    case 'snapshot-progress':
      return onSnapshotProgress(ctx, from, body);
    case 'timeout-now':
      if (ctx.state.leader === from || ctx.state.leader === undefined) campaign(ctx, 'transfer');
      return;
    case 'pre-vote-request':
    case 'pre-vote-response':
    case 'vote-request':
    case 'repair-request':
    case 'repair-entries':
    case 'repair-chunk':
      return;
  }
}

/** Notifies a deposed leader of the current term. Other stale messages are dropped. */
function onStaleTermMessage(ctx: StepContext, { from, body }: Envelope): void {
  if (body.kind !== 'append-request' && body.kind !== 'snapshot-chunk') return;
  const hint = ctx.state.log.last;
  // Do not echo the round. Rounds restart in each term, and if the sender also leads the current
  // term, the echo would falsely confirm its reads (rule reads-need-a-majority).
  send(ctx, from, { kind: 'append-rejected', rejectedIndex: hint.index, hint, round: 0 });
}
