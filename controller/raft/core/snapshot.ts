/**
 * Snapshots: compacting the local log, and InstallSnapshot on the leader and the follower.
 *
 * Invariants:
 * 1. A received snapshot replaces nothing until its checksum is verified.
 * 2. A received snapshot at or below the commit index is ignored.
 * 3. There is never a gap between the snapshot and the log (rule atomic-snapshots).
 */
import { invariant } from '../../../proto/model/invariant.ts';
import { type LogIndex, logIndex } from '../../../proto/model/offset.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { advanceCommit } from './commit.ts';
import type { Snapshot } from './effects.ts';
import { maybeClearDamage, reply, reportsConflict } from './follower.ts';
import { entryBytes, LogView } from './log.ts';
import type {
  Envelope,
  SnapshotChunk,
  SnapshotHead,
  SnapshotPart,
  SnapshotProgress,
} from './messages.ts';
import { type Progress, recordContact } from './progress.ts';
import type { IncomingSnapshot } from './state.ts';
import {
  emitEvent,
  leaderState,
  patch,
  recordLeaderContact,
  type StepContext,
  sendBeforeFlush,
  setProgress,
} from './step-context.ts';
import type { VoterId } from './voter.ts';

export interface TakenSnapshot {
  readonly index: LogIndex;
  readonly data: Uint8Array;
  readonly checksum: number;
}

/**
 * Stores a local snapshot and compacts the log. Some trailing entries are kept, so that a follower
 * that lags slightly can still catch up from the log.
 */
export function onSnapshotTaken(ctx: StepContext, { index, data, checksum }: TakenSnapshot): void {
  const { state } = ctx;
  // A newer snapshot may have been taken or installed in the meantime.
  if (index <= (state.snapshot?.index ?? 0) || index > state.commitIndex) return;
  const term = state.log.termAt(index);
  const inForce = state.configurations.findLastIndex(
    (configuration) => configuration.index <= index,
  );
  const voters = state.configurations[inForce]?.voters;
  invariant(term !== undefined && voters !== undefined, 'the log must contain the snapshot index');
  const snapshot = { index, term, voters, bytes: data.length, checksum, data };
  const compactTo = compactionIndex(state.log, index, state.timing.trailingBytes);
  const compacted = state.log.compactTo(compactTo);
  patch(ctx, {
    snapshot,
    log: compacted,
    configurations: [{ index, voters }, ...state.configurations.slice(inForce + 1)],
  });
  ctx.effects.push({ kind: 'save-snapshot', snapshot, compactTo: compacted.base });
}

/** Returns the last index to discard, keeping about `trailingBytes` of entries up to `index`. */
function compactionIndex(log: LogView, index: LogIndex, trailingBytes: number): LogIndex {
  let bytes = 0;
  let at = index;
  while (at > log.base.index) {
    const entry = log.entryAt(at);
    bytes += entry === undefined ? 0 : entryBytes(entry);
    if (bytes > trailingBytes) break;
    at = logIndex(at - 1);
  }
  return at;
}

/** Sends a follower its next snapshot chunk. Returns false if one is already in flight. */
export function sendChunk(ctx: StepContext, id: VoterId, progress: Progress): boolean {
  const { snapshot, timing } = ctx.state;
  const role = leaderState(ctx);
  invariant(
    snapshot !== undefined && role !== undefined,
    'a leader with a compacted log must have a snapshot',
  );
  const isSame = progress.snapshot?.index === snapshot.index;
  if (isSame && progress.isPaused) return false;
  const offset = isSame ? (progress.snapshot?.offset ?? 0) : 0;
  sendBeforeFlush(ctx, id, {
    kind: 'snapshot-chunk',
    ...chunkOf(snapshot, offset, timing.chunkBytes),
    round: role.round,
  });
  const transfer = { index: snapshot.index, offset, sentAt: ctx.now, round: role.round };
  setProgress(ctx, id, { ...progress, isPaused: true, snapshot: transfer });
  return true;
}

export function chunkOf({ data, ...head }: Snapshot, offset: number, bytes: number): SnapshotPart {
  return { head, offset, data: data.subarray(offset, offset + bytes) };
}

export function onSnapshotProgress(
  ctx: StepContext,
  from: VoterId,
  response: SnapshotProgress,
): void {
  const progress = leaderState(ctx)?.progress.get(from);
  if (progress === undefined) return;
  const contacted = recordContact(progress, { now: ctx.now, round: response.round });
  const { snapshot } = contacted;
  const isAwaited = snapshot?.index === response.index && contacted.mode === 'snapshot';
  const bytes = ctx.state.snapshot?.bytes ?? 0;
  // Ignore a repeated offset. Sending a chunk for each duplicate response would double the traffic
  // for the rest of the transfer.
  const isNewOffset = response.offset !== snapshot?.offset;
  if (snapshot === undefined || !isAwaited || !isNewOffset || response.offset > bytes) {
    setProgress(ctx, from, contacted);
    return;
  }
  const transfer = { ...snapshot, offset: response.offset };
  setProgress(ctx, from, { ...contacted, isPaused: false, snapshot: transfer });
}

/** Buffers a chunk on the follower, and installs the snapshot once it is complete. */
export function onSnapshotChunk(ctx: StepContext, message: Envelope, chunk: SnapshotChunk): void {
  const { head, round } = chunk;
  if (ctx.state.role.kind === 'leader' || head.term > message.term) return;
  recordLeaderContact(ctx, message.from, head.index);
  if (reportsConflict(ctx, message.from, [head])) return;
  const { commitIndex, timing } = ctx.state;
  if (head.index <= commitIndex) {
    patch(ctx, { incoming: undefined });
    reply(ctx, message.from, { kind: 'append-accepted', matchIndex: commitIndex, round });
    return;
  }
  if (head.bytes > timing.maxSnapshotBytes) {
    rejectSnapshot(
      ctx,
      head,
      `the metadata snapshot has ${head.bytes} bytes; the limit is ${timing.maxSnapshotBytes}`,
    );
    return;
  }
  const incoming = withChunk(ctx.state.incoming, chunk);
  patch(ctx, { incoming });
  if (incoming.received === head.bytes) {
    finishReceiving(ctx, incoming);
    const isInstalled = ctx.state.commitIndex >= head.index;
    if (isInstalled) {
      const matchIndex = logIndex(head.index);
      reply(ctx, message.from, { kind: 'append-accepted', matchIndex, round });
      return;
    }
  }
  const offset = ctx.state.incoming?.received ?? 0;
  // Chunks are in memory only, so nothing waits for the disk.
  sendBeforeFlush(ctx, message.from, {
    kind: 'snapshot-progress',
    index: head.index,
    offset,
    round,
  });
}

/** Adds the chunk if it is the next in sequence. A different snapshot resets the buffer. */
export function withChunk(
  existing: IncomingSnapshot | undefined,
  { head, offset, data }: SnapshotPart,
): IncomingSnapshot {
  const isSame =
    existing?.head.index === head.index &&
    existing.head.term === head.term &&
    existing.head.checksum === head.checksum;
  const before: IncomingSnapshot =
    isSame && existing !== undefined
      ? existing
      : { head, chunks: [], received: 0, checksum: crc32c(new Uint8Array(0)) };
  if (offset !== before.received || before.received + data.length > head.bytes) return before;
  return {
    head,
    chunks: [...before.chunks, data],
    received: before.received + data.length,
    checksum: crc32c(data, before.checksum),
  };
}

export function finishReceiving(
  ctx: StepContext,
  { head, chunks, checksum }: IncomingSnapshot,
): void {
  patch(ctx, { incoming: undefined });
  if (checksum !== head.checksum) {
    rejectSnapshot(ctx, head, 'checksum mismatch');
    return;
  }
  if (ctx.state.log.termAt(head.index) === head.term) {
    // The log already contains the snapshot's last entry, so only the commit index moves.
    advanceCommit(ctx, head.index);
    return;
  }
  install(ctx, { ...head, data: concatChunks(chunks, head.bytes) });
}

function install(ctx: StepContext, snapshot: Snapshot): void {
  const { index, term, voters } = snapshot;
  patch(ctx, {
    snapshot,
    log: LogView.from({ index, term }, []),
    configurations: [{ index, voters }],
    commitIndex: index,
    flushedIndex: index,
  });
  ctx.effects.push({ kind: 'install-snapshot', snapshot }, { kind: 'restore', snapshot });
  emitEvent(ctx, { event: 'quorum-snapshot-installed', index });
  maybeClearDamage(ctx, index);
}

function rejectSnapshot(ctx: StepContext, head: SnapshotHead, reason: string): void {
  emitEvent(ctx, { event: 'quorum-snapshot-rejected', index: head.index, reason });
}

function concatChunks(chunks: readonly Uint8Array[], bytes: number): Uint8Array {
  const whole = new Uint8Array(bytes);
  let at = 0;
  for (const chunk of chunks) {
    whole.set(chunk, at);
    at += chunk.length;
  }
  return whole;
}
