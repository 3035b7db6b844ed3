/**
 * The leader's tracking of each follower: a validated open request, then that stream's reports.
 *
 * Invariant (rule only-current-progress-counts): an offset counts only if it was reported in the current
 * leader epoch, on the stream and by the incarnation whose log matched the leader's, and is within the
 * leader's log.
 */
import { minOffset, type Offset } from '../../../proto/model/offset.ts';
import { compareTail } from './divergence.ts';
import type { Effect, OpenResponse } from './effects.ts';
import type { FollowerClosed, FollowerOpened, FollowerReported } from './inputs.ts';
import { behindSinceMs, noSamples } from './lag.ts';
import { advance } from './leader.ts';
import type { PartitionMetadata } from './metadata.ts';
import { maybePropose } from './proposals.ts';
import type { Leader, Progress, ReplicaState } from './state.ts';

/** Starts the follower's stream if its log matches, or responds with where the logs diverge. */
export function onFollowerOpened(
  state: ReplicaState,
  opened: FollowerOpened,
  effects: Effect[],
): void {
  const { follower, stream, leaderEpoch, brokerEpoch } = opened;
  const { role } = state;
  const code = checkOpen(state, opened);
  if (code !== undefined || role.kind !== 'leader') {
    const response = { kind: 'rejected', code: code ?? 'NOT_LEADER' } as const;
    effects.push({ kind: 'open-response', follower, brokerEpoch, stream, leaderEpoch, response });
    return;
  }
  const before = role.followers.get(follower);
  if (before !== undefined) {
    if (brokerEpoch < before.brokerEpoch) return;
    if (brokerEpoch === before.brokerEpoch && stream <= before.stream) return;
  }
  const response = buildOpenResponse(state, role, opened);
  role.followers.set(follower, {
    brokerEpoch,
    stream,
    phase: response.kind === 'start' ? 'started' : 'diverged',
    hasLeft: false,
    stuckAt: response.kind === 'start' ? stuckAt(state, before, opened) : undefined,
    behindSinceMs: role.neverOpened.includes(follower) ? -Infinity : before?.behindSinceMs,
    logEndOffset: minOffset(opened.logEndOffset, state.log.logEndOffset),
    storedEnd: undefined,
    logStartOffset: 0,
    joinsAt: role.semiSync.acknowledgedEnd,
    caughtUpMs: before?.caughtUpMs ?? role.servedMs,
    samples: before?.samples ?? noSamples,
    catchUp: undefined,
  });
  role.neverOpened = role.neverOpened.filter((node) => node !== follower);
  effects.push({ kind: 'open-response', follower, brokerEpoch, stream, leaderEpoch, response });
}

/** The previous stored end, if the same incarnation reconnects with its log intact but behind. */
function stuckAt(
  { log }: ReplicaState,
  before: Progress | undefined,
  { brokerEpoch, logEndOffset }: FollowerOpened,
): Offset | undefined {
  if (before?.brokerEpoch !== brokerEpoch || before.hasLeft) return undefined;
  if (logEndOffset < before.logEndOffset || logEndOffset >= log.logEndOffset) return undefined;
  return before.storedEnd ?? before.stuckAt;
}

/** Records a follower's progress. This is the hot path, once per batch and follower. */
export function onFollowerReported(
  state: ReplicaState,
  reported: FollowerReported,
  effects: Effect[],
): void {
  const { role } = state;
  if (role.kind !== 'leader' || reported.leaderEpoch !== role.epoch) return;
  const progress = role.followers.get(reported.follower);
  if (progress === undefined || !isCurrentStream(progress, reported)) return;
  if (reported.logEndOffset > state.log.logEndOffset) return; // It cannot describe this leader's log.
  if (reported.logEndOffset > progress.logEndOffset) {
    progress.logEndOffset = reported.logEndOffset;
    progress.stuckAt = undefined;
  }
  progress.logStartOffset = reported.logStartOffset;
  const { storedEnd } = reported;
  if (storedEnd === undefined || storedEnd > reported.logEndOffset) return;
  // Below the epoch start, the follower has not verified this epoch yet (rule elections-compare-logs).
  if (storedEnd < role.epochStart) return;
  if (storedEnd <= (progress.storedEnd ?? -1)) return;
  progress.storedEnd = storedEnd;
  advance(state, role, effects);
  maybePropose(state, role, effects);
}

function isCurrentStream(progress: Progress, reported: FollowerReported): boolean {
  return (
    progress.phase === 'started' &&
    progress.stream === reported.stream &&
    progress.brokerEpoch === reported.brokerEpoch
  );
}

/** Marks the stream as closed. The follower's stored end remains valid and still counts. */
export function onFollowerClosed(
  state: ReplicaState,
  closed: FollowerClosed,
  effects: Effect[],
): void {
  if (state.role.kind !== 'leader') return;
  const progress = state.role.followers.get(closed.follower);
  if (progress?.brokerEpoch !== closed.brokerEpoch) return;
  if (progress.stream !== closed.stream) return;
  progress.behindSinceMs = behindSinceMs(state, progress) ?? closed.nowMs;
  progress.phase = 'closed';
  progress.hasLeft = closed.hasLeft === true;
  if (state.role.awaited?.node === closed.follower) advance(state, state.role, effects);
}

/**
 * Forgets followers that were reassigned away. They delete their logs, so their progress must not
 * count if they are assigned again. Their streams are rejected, which makes a replica that has
 * already returned reopen.
 *
 * A snapshot can hide a removal followed by a re-addition. If partition epochs were skipped, only
 * ISR members are known to have stayed, because only this leader adds to the ISR.
 */
export function forgetRemovedFollowers(
  leader: Leader,
  before: PartitionMetadata,
  { replicas, isr, partitionEpoch }: PartitionMetadata,
  effects: Effect[],
): void {
  const response = { kind: 'rejected', code: 'UNKNOWN_LEADER_EPOCH' } as const;
  const hasSkippedEpochs = partitionEpoch > leader.committed.partitionEpoch + 1;
  const stayed = hasSkippedEpochs ? isr : replicas.map(({ nodeId }) => nodeId);
  if (hasSkippedEpochs || before.replicas.some(({ nodeId }) => !stayed.includes(nodeId)))
    leader.lastRemovalEpoch = partitionEpoch;
  const leaderEpoch = leader.epoch;
  for (const [follower, { brokerEpoch, stream }] of leader.followers) {
    if (stayed.includes(follower)) continue;
    leader.followers.delete(follower);
    effects.push({ kind: 'open-response', follower, brokerEpoch, stream, leaderEpoch, response });
  }
}

/** Rejects an open request from another leader epoch or an earlier incarnation (rule ignore-other-epochs). */
function checkOpen(
  state: ReplicaState,
  opened: FollowerOpened,
): (OpenResponse & { kind: 'rejected' })['code'] | undefined {
  const { role, metadata } = state;
  const epoch = role.kind === 'leader' ? role.epoch : (metadata?.leaderEpoch ?? -1);
  if (opened.leaderEpoch < epoch) return 'FENCED_LEADER_EPOCH';
  if (opened.leaderEpoch > epoch) return 'UNKNOWN_LEADER_EPOCH';
  if (role.kind !== 'leader') return 'NOT_LEADER';
  const replica = metadata?.replicas.find(({ nodeId }) => nodeId === opened.follower);
  // The follower may have been assigned by a change that has not arrived here yet.
  if (replica === undefined) return 'UNKNOWN_LEADER_EPOCH';
  if (opened.brokerEpoch < replica.brokerEpoch) return 'STALE_BROKER_EPOCH';
  return mayDeleteItsLog(role, opened) ? 'UNKNOWN_LEADER_EPOCH' : undefined;
}

/**
 * A replica that was reassigned away and back, but has seen neither change, opens with a log that
 * it is about to delete. If it joined the ISR, it could be elected with an empty log (rule add-before-removing).
 */
function mayDeleteItsLog(leader: Leader, { follower, partitionEpoch }: FollowerOpened): boolean {
  if (leader.committed.isr.includes(follower)) return false;
  return partitionEpoch < leader.lastRemovalEpoch;
}

function buildOpenResponse(
  state: ReplicaState,
  leader: Leader,
  opened: FollowerOpened,
): OpenResponse {
  const { log, highWatermark } = state;
  const first = opened.base ?? log.logStartOffset;
  // Batches are sent whole, so an empty follower must start at a batch boundary.
  const isInsideBatch =
    opened.lastEpoch === undefined && opened.logEndOffset > first && opened.base !== undefined;
  if (opened.logEndOffset < first || isInsideBatch) return { kind: 'reset', logStartOffset: first };
  const agreement = compareTail(log, opened.lastEpoch, opened.logEndOffset);
  if (agreement.kind === 'diverged') {
    const { epoch } = agreement.at;
    const endOffset =
      epoch === undefined ? (opened.base ?? agreement.at.endOffset) : agreement.at.endOffset;
    return { kind: 'diverged', epoch, endOffset };
  }
  const leaderOffsets = { epochStart: leader.epochStart, logStartOffset: log.logStartOffset };
  return { kind: 'start', from: opened.logEndOffset, highWatermark, ...leaderOffsets };
}
