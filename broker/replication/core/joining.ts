/**
 * Who may join the in-sync set, and the wait for a follower that nearly may.
 *
 * Under writes that never pause, a follower that is a moment slower than the members is always just below the
 * watermark. So one that has shown that it keeps up is waited for as if it were a member (rule B1.4).
 *
 * Invariant: the watermark waits for one such follower at a time, and for one that has stopped only once.
 */
import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { lagMs } from './lag.ts';
import type { Leader, PartitionState, Progress } from './state.ts';

/** Who stores within so long what was below the watermark keeps up; and so long it is waited for. */
export const nearMs = 1_000;

type Candidate = readonly [NodeId, Progress];

const nobody: readonly Candidate[] = [];

/** Followers that may join: those that have stored everything below the watermark and the epoch's start (rule B3.4). */
export function joiners(state: PartitionState, leader: Leader): NodeId[] {
  const least = state.rules.joinsAtWatermark ? Math.max(state.watermark, leader.epochStart) : 0;
  const joining: NodeId[] = [];
  for (const [node, { storedEnd = -1 }] of candidates(state, leader))
    if (storedEnd >= least) joining.push(node);
  if (joining.length < 2) return joining;
  // Who stays comes first: a controller of an earlier version refuses one that leaves, and all that are proposed with it.
  const staying = joining.filter((node) =>
    state.metadata?.replicas.some(({ nodeId, isLeaving }) => nodeId === node && isLeaving !== true),
  );
  return staying.length > 0 ? staying : joining;
}

/** On a tick. True if a wait has ended: the watermark may move. */
export function awaitJoiners(state: PartitionState, leader: Leader): boolean {
  const { servedMs, awaited } = leader;
  if (awaited !== undefined && awaited.untilMs <= servedMs) {
    endWait(leader, awaited.node);
    return true;
  }
  for (const [node, progress] of candidates(state, leader)) {
    const { chase, storedEnd = -1 } = progress;
    if (chase !== undefined && storedEnd < chase.end) continue;
    progress.chase = { end: state.watermark, sinceMs: servedMs };
    const keepsUp = chase !== undefined && servedMs - chase.sinceMs < nearMs;
    if (keepsUp) leader.awaited ??= { node, untilMs: servedMs + nearMs };
  }
  return false;
}

/** Who has joined, or could not any more by reaching the watermark, is waited for no longer. */
export function endNeedlessWait(state: PartitionState, leader: Leader): void {
  const { awaited } = leader;
  if (awaited === undefined) return;
  if (!candidates(state, leader).some(([node]) => node === awaited.node))
    endWait(leader, awaited.node);
}

/** A follower that could join is there, and still has records that were deleted here. */
export function isStartChased({ metadata, log }: PartitionState, leader: Leader): boolean {
  return (metadata?.replicas ?? []).some(({ nodeId, isEligible }) => {
    if (!isEligible || leader.committed.isr.includes(nodeId)) return false;
    const progress = leader.followers.get(nodeId);
    return progress !== undefined && progress.phase !== 'closed' && progress.logStart < log.start;
  });
}

function endWait(leader: Leader, node: NodeId): void {
  leader.awaited = undefined;
  // To have reached a watermark that stood still for it shows nothing: it is judged anew once that has moved.
  const progress = leader.followers.get(node);
  if (progress !== undefined) progress.chase = undefined;
}

/**
 * Followers outside the set that lack nothing but to reach the watermark: started in this epoch, eligible, and with
 * everything stored that was acknowledged at `semi-sync` before their stream opened. Joining ends a suspicion, and a
 * former holder that was emptied and let in at a low watermark would be taken for a holder again by the next election.
 *
 * They have also deleted what is deleted here: as the next leader one would bring it back.
 *
 * While the watermark rests below the minimum, a follower that hangs stays above it: one that lags does
 * not join, or it would leave and join for ever.
 */
function candidates(state: PartitionState, leader: Leader): readonly Candidate[] {
  const replicas = state.metadata?.replicas ?? [];
  const { isr } = leader.committed;
  if (isr.length >= replicas.length) return nobody; // Asked at every report and tick: mostly all are in.
  // Another member would decide a round without this leader, which stays eligible and may have to empty its log (rule 6.6).
  if (predatesUncleanElection(state.verifiedEpoch, state.metadata?.uncleanEpoch)) return nobody;
  const lagMax = state.metadata?.settings.lagTimeMaxMs ?? Infinity;
  const found: Candidate[] = [];
  for (const { nodeId, isEligible } of replicas) {
    if (!isEligible || nodeId === state.self || isr.includes(nodeId)) continue;
    const progress = leader.followers.get(nodeId);
    if (progress?.phase !== 'started' || progress.storedEnd === undefined) continue;
    const { storedEnd, joinsAt, logStart } = progress;
    if (storedEnd < joinsAt && state.rules.joinsWithAcknowledged) continue;
    if (logStart < state.log.start) continue;
    if (lagMs(state, leader, nodeId) > lagMax) continue;
    found.push([nodeId, progress]);
  }
  return found;
}
