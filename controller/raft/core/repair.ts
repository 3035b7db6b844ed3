/**
 * Repairs a damaged log without a leader, so that the quorum returns even if every voter has damage
 * (protocol-aware recovery, Alagappan et al., FAST 2018; rule voters-repair-without-leader).
 *
 * A damaged member asks its peers, whatever their role, for what follows its intact prefix. It adds
 * its own intact entries and snapshot chunks from beyond the damage as soon as they fit.
 *
 * Invariants:
 * 1. The log is always a prefix of some leader's log, because each piece must pass the consistency
 *    check of AppendEntries.
 * 2. A piece is taken only if it makes the log more up to date, so no committed entry is dropped.
 * 3. Nothing that is copied counts as an acknowledgement, and entries do not advance the commit index.
 */
import { logIndex } from '../../../proto/model/offset.ts';
import { appendEntries, clearDamage, contradictsCommitted, isWellFormed } from './follower.ts';
import { isUpToDate, type LogFragment } from './log.ts';
import type { Envelope, RepairChunk, RepairEntries, RepairRequest } from './messages.ts';
import { chunkOf, finishReceiving, withChunk } from './snapshot.ts';
import type { IncomingSnapshot, RaftState, SalvagedSnapshot } from './state.ts';
import { adoptTerm, latestConfiguration, patch, type StepContext, send } from './step-context.ts';
import type { VoterId } from './voter.ts';

/** Runs when a damaged member has had neither a leader nor progress for an election timeout. */
export function startRepair(ctx: StepContext): void {
  if (ctx.state.hard.damage === undefined) return;
  patch(ctx, { leader: undefined, incoming: undefined });
  continueRepair(ctx);
}

/** A member that has lost the voter set learns of its peers only when they call. */
export function askIfUnknown(ctx: StepContext, peer: VoterId): void {
  if (needsRepair(ctx.state) && !knownVoters(ctx.state).includes(peer)) ask(ctx, peer);
}

export function onRepairRequest(ctx: StepContext, from: VoterId, request: RepairRequest): void {
  const { log, snapshot, salvaged, timing } = ctx.state;
  const { last, commitIndex, checksum } = request;
  const after = log.termAt(last.index) === last.term ? last.index : commitIndex;
  const term = log.termAt(after);
  if (term !== undefined && !isUpToDate(last, log.last)) {
    const entries = log.batchFrom(logIndex(after + 1), timing.maxAppendBytes);
    send(ctx, from, { kind: 'repair-entries', previous: { index: after, term }, entries });
  } else if (snapshot !== undefined && after < log.base.index) {
    const offset = snapshot.checksum === checksum ? request.offset : 0;
    send(ctx, from, { kind: 'repair-chunk', ...chunkOf(snapshot, offset, timing.chunkBytes) });
  } else if (salvaged.snapshot?.head.checksum === checksum) {
    const chunk = salvagedChunk(salvaged.snapshot, request.offset);
    if (chunk !== undefined) send(ctx, from, { kind: 'repair-chunk', ...chunk });
  }
}

export function onRepairEntries(ctx: StepContext, message: Envelope, piece: RepairEntries): void {
  if (!needsRepair(ctx.state) || !isWellFormed(message.term, piece)) return;
  adoptTerm(ctx, message.term);
  if (attach(ctx, piece)) continueRepair(ctx, message.from);
}

export function onRepairChunk(ctx: StepContext, message: Envelope, chunk: RepairChunk): void {
  const { head } = chunk;
  const { commitIndex, timing, salvaged } = ctx.state;
  const isUseful = head.index > commitIndex && head.bytes <= timing.maxSnapshotBytes;
  if (!needsRepair(ctx.state) || !isUseful || head.term > message.term) return;
  if (contradictsCommitted(ctx.state, head)) return;
  adoptTerm(ctx, message.term);
  const before = snapshotSoFar(ctx.state);
  const isSame = before?.head.checksum === head.checksum;
  // Peers may have different snapshots. Switch only away from the member's own, which may be beyond repair.
  const isOwn = before?.head.checksum === salvaged.snapshot?.head.checksum;
  if (isSame ? chunk.offset !== before.received : chunk.offset > 0 || (before && !isOwn)) return;
  const incoming = withOwnChunks(withChunk(before, chunk), salvaged.snapshot);
  patch(ctx, { incoming });
  if (incoming.received === head.bytes) finishReceiving(ctx, incoming);
  continueRepair(ctx, message.from);
}

function needsRepair({ hard, leader }: RaftState): boolean {
  return hard.damage !== undefined && leader === undefined;
}

function continueRepair(ctx: StepContext, source?: VoterId): void {
  for (const fragment of ctx.state.salvaged.fragments) attach(ctx, fragment);
  const { hard, log, timing, self } = ctx.state;
  const formerLast = hard.damage?.last;
  if (formerLast !== undefined && isUpToDate(log.last, formerLast)) clearDamage(ctx, log.lastIndex);
  if (ctx.state.hard.damage === undefined) return;
  patch(ctx, { electionDueAt: ctx.now + timing.electionMs });
  const peers = new Set([...knownVoters(ctx.state), source ?? self]);
  for (const peer of peers) if (peer !== self) ask(ctx, peer);
}

function ask(ctx: StepContext, peer: VoterId): void {
  const { log, commitIndex } = ctx.state;
  const partial = snapshotSoFar(ctx.state);
  const wanted = { checksum: partial?.head.checksum ?? 0, offset: partial?.received ?? 0 };
  send(ctx, peer, { kind: 'repair-request', last: log.last, commitIndex, ...wanted });
}

function knownVoters(state: RaftState): VoterId[] {
  return [...latestConfiguration(state).voters, ...state.salvaged.voters].map(({ id }) => id);
}

/** Adds a fragment if it shares a position with the log and makes the log more up to date. */
function attach(ctx: StepContext, { previous, entries }: LogFragment): boolean {
  const { state } = ctx;
  const last = entries.at(-1);
  if (last === undefined || isUpToDate(state.log.last, last)) return false;
  const positions = [previous, ...entries];
  const shared = positions.findLastIndex(({ index, term }) => state.log.termAt(index) === term);
  if (shared < 0 || (positions[shared]?.index ?? 0) < state.commitIndex) return false;
  appendEntries(ctx, entries.slice(shared));
  return true;
}

/** The snapshot that is being received, or else the intact start of the member's own. */
function snapshotSoFar({
  incoming,
  salvaged,
  commitIndex,
}: RaftState): IncomingSnapshot | undefined {
  const own = salvaged.snapshot;
  if (incoming !== undefined || own === undefined || own.head.index <= commitIndex) return incoming;
  return withOwnChunks({ head: own.head, chunks: [], received: 0, checksum: 0 }, own);
}

function withOwnChunks(
  start: IncomingSnapshot,
  own: SalvagedSnapshot | undefined,
): IncomingSnapshot {
  const isSame = own?.head.checksum === start.head.checksum;
  const chunk = isSame ? salvagedChunk(own, start.received) : undefined;
  return chunk === undefined ? start : withOwnChunks(withChunk(start, chunk), own);
}

/** The intact data from `offset` to the end of its chunk. */
function salvagedChunk({ head, chunks }: SalvagedSnapshot, offset: number) {
  const chunk = chunks.find(
    (each) => each.offset <= offset && offset < each.offset + each.data.length,
  );
  return chunk && { head, offset, data: chunk.data.subarray(offset - chunk.offset) };
}
