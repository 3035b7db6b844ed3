/**
 * Decides which followers may join the ISR.
 *
 * Under continuous writes, a follower that is slightly slower than the ISR is always just below the
 * high watermark and could never join. Once it has shown that it keeps up, the high watermark
 * therefore waits for it briefly, as if it were a member (rule watermark-waits-for-joiners).
 *
 * Invariant: the high watermark waits for one such follower at a time, and only once for a follower
 * that has stalled.
 */
import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { lagMs } from './lag.ts';
import { isSidelinedIn } from './metadata.ts';
import type { Leader, Progress, ReplicaState } from './state.ts';

/**
 * A follower keeps up if it trails the high watermark by less than this. Also the longest wait. A
 * distant follower trails by only one round trip, because batches are pushed without waiting.
 */
export const joinWindowMs = 1_000;

type Candidate = readonly [NodeId, Progress];

const noCandidates: readonly Candidate[] = [];

/**
 * The followers that have stored up to both the high watermark and the epoch start
 * (rule join-isr-when-caught-up).
 */
export function joiners(state: ReplicaState, leader: Leader): NodeId[] {
  const requiredEnd = Math.max(state.highWatermark, leader.epochStart);
  const joining: NodeId[] = [];
  for (const [node, { storedEnd = -1 }] of candidates(state, leader))
    if (storedEnd >= requiredEnd) joining.push(node);
  return joining;
}

/** Runs on each timer input. Returns true if a wait has expired, so the high watermark may advance. */
export function awaitJoiners(state: ReplicaState, leader: Leader): boolean {
  const { servedMs, awaited } = leader;
  if (awaited !== undefined && awaited.untilMs <= servedMs) {
    endWait(leader, awaited.node);
    return true;
  }
  for (const [node, progress] of candidates(state, leader)) {
    const { catchUp, storedEnd = -1 } = progress;
    if (catchUp !== undefined && storedEnd < catchUp.end) continue;
    progress.catchUp = { end: state.highWatermark, sinceMs: servedMs };
    const windowMs = joinWindowOf(state, node);
    const keepsUp = catchUp !== undefined && servedMs - catchUp.sinceMs < windowMs;
    if (keepsUp) leader.awaited ??= { node, untilMs: servedMs + windowMs };
  }
  return false;
}

/** A degraded replica that is needed is known to be slow, so it gets as long as a member would. */
function joinWindowOf({ metadata }: ReplicaState, node: NodeId): number {
  const isNeeded = metadata?.degraded?.get(node) === 'needed';
  return isNeeded ? Math.max(joinWindowMs, metadata.settings.maxLagTimeMs) : joinWindowMs;
}

/** Stops waiting for a follower that has joined or is no longer a candidate. */
export function endObsoleteWait(state: ReplicaState, leader: Leader): void {
  const { awaited } = leader;
  if (awaited === undefined) return;
  if (!candidates(state, leader).some(([node]) => node === awaited.node))
    endWait(leader, awaited.node);
}

/** True if a connected, eligible follower outside the ISR is behind the log start offset. */
export function isFollowerBehindLogStart({ metadata, log }: ReplicaState, leader: Leader): boolean {
  return (metadata?.replicas ?? []).some(({ nodeId, isEligible }) => {
    if (!isEligible || leader.committed.isr.includes(nodeId)) return false;
    if (isSidelinedIn(metadata, nodeId)) return false;
    const progress = leader.followers.get(nodeId);
    return (
      progress !== undefined &&
      progress.phase !== 'closed' &&
      progress.logStartOffset < log.logStartOffset
    );
  });
}

function endWait(leader: Leader, node: NodeId): void {
  leader.awaited = undefined;
  // Reaching a high watermark that was held back proves nothing, so measure again.
  const progress = leader.followers.get(node);
  if (progress !== undefined) progress.catchUp = undefined;
}

/**
 * The followers outside the ISR that only need to reach the high watermark. A candidate:
 *
 * - is eligible, is not sidelined, and has a started stream in this epoch;
 * - has stored everything acknowledged at `semi-sync` before its stream opened. Joining clears
 *   suspect status, so the next election would trust an emptied replica to hold those records;
 * - has applied the leader's record deletions, which it would otherwise undo as the next leader;
 * - is within the lag limit. Below min ISR the high watermark stands still, and a hung follower
 *   above it would leave and rejoin forever.
 */
function candidates(state: ReplicaState, leader: Leader): readonly Candidate[] {
  const replicas = state.metadata?.replicas ?? [];
  const { isr } = leader.committed;
  if (isr.length >= replicas.length) return noCandidates; // The common case, on every report and timer.
  // An uncleanly elected leader admits no follower until it has verified its epoch. That follower
  // could decide an election without this replica, which stays eligible yet may have to empty its
  // log (rule replica-eligibility).
  if (predatesUncleanElection(state.verifiedEpoch, state.metadata?.uncleanEpoch))
    return noCandidates;
  const maxLagMs = state.metadata?.settings.maxLagTimeMs ?? Infinity;
  const found: Candidate[] = [];
  for (const { nodeId, isEligible } of replicas) {
    if (!isEligible || nodeId === state.self || isr.includes(nodeId)) continue;
    if (isSidelinedIn(state.metadata, nodeId)) continue;
    const progress = leader.followers.get(nodeId);
    if (progress?.phase !== 'started' || progress.storedEnd === undefined) continue;
    const { storedEnd, joinsAt, logStartOffset } = progress;
    // It must hold everything that was acknowledged at semi-sync before its stream opened.
    if (storedEnd < joinsAt) continue;
    if (logStartOffset < state.log.logStartOffset) continue;
    if (lagMs(state, leader, nodeId) > maxLagMs) continue;
    found.push([nodeId, progress]);
  }
  return found;
}
