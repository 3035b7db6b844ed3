/**
 * Tracks follower lag in time, which decides ISR membership (rules join-isr-when-caught-up and measuring-lag).
 *
 * A follower is caught up as of time `t` once it has stored everything the leader had at `t`. Lag
 * is measured in *serving time*, which excludes the leader's own stalls. Otherwise a paused leader
 * would wake up, find every follower behind and shrink the ISR to itself.
 *
 * A follower without a stream lags whatever it has stored. It may have found corruption and be
 * waiting to leave the ISR, which nothing else would reveal on an idle partition.
 *
 * The lag shown to operators uses the node's clock instead, because serving time stands still while
 * a partition gets no timer inputs.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { LagSample, Leader, Progress, ReplicaState } from './state.ts';

/**
 * Log end samples kept per follower, spread over the lag limit. Lag is overstated by at most their
 * spacing. With a single sample, a follower could be removed at half the limit.
 */
const maxSamples = 8;

export const noSamples: readonly LagSample[] = [];

/** Advances each follower's caught-up time. Runs once per timer input. */
export function updateLag(state: ReplicaState, leader: Leader): void {
  const { logEndOffset } = state.log;
  const { servedMs, nowMs } = leader;
  const spacingMs = (state.metadata?.settings.maxLagTimeMs ?? Infinity) / maxSamples;
  for (const progress of leader.followers.values()) {
    // A follower without a stream lags, whatever it has stored.
    if (progress.phase === 'closed') continue;
    if ((progress.storedEnd ?? -1) >= logEndOffset) {
      progress.caughtUpMs = servedMs;
      progress.behindSinceMs = undefined;
      progress.samples = noSamples;
      continue;
    }
    // Count from now, not from the previous timer input, since an idle partition has none.
    progress.behindSinceMs ??= nowMs;
    consumeSamples(progress);
    const { samples } = progress;
    const dueMs = (samples.at(-1)?.servedMs ?? -Infinity) + spacingMs;
    if (samples.length < maxSamples && dueMs <= servedMs)
      progress.samples = [...samples, { end: logEndOffset, servedMs, nowMs }];
  }
}

function consumeSamples(progress: Progress): void {
  const { samples, storedEnd = -1, behindSinceMs: sinceMs = -Infinity } = progress;
  const reached = samples.findLast(({ end }) => end <= storedEnd);
  if (reached === undefined) return;
  progress.caughtUpMs = reached.servedMs;
  progress.behindSinceMs = Math.max(sinceMs, reached.nowMs);
  progress.samples = samples.filter(({ end }) => end > storedEnd);
}

/** For how long a follower has been behind the leader or without a stream. */
export function lagMs(state: ReplicaState, leader: Leader, node: NodeId): number {
  const progress = leader.followers.get(node);
  // A member that never opened a stream in this epoch lags since the epoch began.
  if (progress === undefined) return leader.servedMs;
  if (progress.phase !== 'closed' && (progress.storedEnd ?? -1) >= state.log.logEndOffset) return 0;
  return leader.servedMs - progress.caughtUpMs;
}

/**
 * Falls back to the previous stream's stored end, since a new stream may fail before any report.
 */
export function lastStored(leader: Leader, node: NodeId): Offset | undefined {
  const progress = leader.followers.get(node);
  return progress?.storedEnd ?? progress?.stuckAt;
}

/** The node time since which a follower is behind or disconnected; undefined until a timer input. */
export function behindSinceMs(state: ReplicaState, progress: Progress): number | undefined {
  const hasAll =
    progress.phase !== 'closed' && (progress.storedEnd ?? -1) >= state.log.logEndOffset;
  return hasAll ? undefined : progress.behindSinceMs;
}
