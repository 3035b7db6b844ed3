/**
 * How far behind a follower is, in time (rules B3.4, B3.6).
 *
 * A follower is caught up as of `t` once it has stored all that the leader had at `t`. The clock is
 * time in which the leader was able to serve: a leader that was paused would otherwise find everybody
 * behind on its first tick, throw them all out, and then die as the only member.
 *
 * A follower without a stream is not caught up, whatever it had stored: it may have found damage in its
 * log and wait to be let go, and where nothing is written nothing else would show it.
 *
 * What an operator is told goes by the node's clock instead, and decides nothing: served time stands still
 * while there are no ticks, as for a follower that is away and out of the in-sync set.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { Leader, Mark, PartitionState, Progress } from './state.ts';

/**
 * So many marks are spread over the time that a member may lag, and a lag is overstated by the time between two.
 * With one alone, set when the last is reached, a follower would be removed for half of what it may lag.
 */
const marksMax = 8;

export const noMarks: readonly Mark[] = [];

/** Moves each follower's caught-up time along. Once per tick, so times are exact to a tick. */
export function updateLag(state: PartitionState, leader: Leader): void {
  const { end } = state.log;
  const { servedMs, nowMs } = leader;
  const apartMs = (state.metadata?.settings.lagTimeMaxMs ?? Infinity) / marksMax;
  for (const progress of leader.followers.values()) {
    if (progress.phase === 'closed' && state.rules.lagsWithoutStream) continue;
    if ((progress.storedEnd ?? -1) >= end) {
      progress.caughtUpMs = servedMs;
      progress.behindSinceMs = undefined;
      progress.marks = noMarks;
      continue;
    }
    // Not since the tick before: a partition at rest has none.
    progress.behindSinceMs ??= nowMs;
    passMarks(progress);
    const { marks } = progress;
    const dueMs = (marks.at(-1)?.servedMs ?? -Infinity) + apartMs;
    if (marks.length < marksMax && dueMs <= servedMs)
      progress.marks = [...marks, { end, servedMs, nowMs }];
  }
}

function passMarks(progress: Progress): void {
  const { marks, storedEnd = -1, behindSinceMs: sinceMs = -Infinity } = progress;
  const reached = marks.findLast(({ end }) => end <= storedEnd);
  if (reached === undefined) return;
  progress.caughtUpMs = reached.servedMs;
  progress.behindSinceMs = Math.max(sinceMs, reached.nowMs);
  progress.marks = marks.filter(({ end }) => end > storedEnd);
}

/** For how long a member has lacked something that the leader had, or has had no stream. */
export function lagMs(state: PartitionState, leader: Leader, node: NodeId): number {
  const progress = leader.followers.get(node);
  // A member that never opened a stream in this epoch lags since the epoch began.
  if (progress === undefined) return leader.servedMs;
  const counts = progress.phase !== 'closed' || !state.rules.lagsWithoutStream;
  if (counts && (progress.storedEnd ?? -1) >= state.log.end) return 0;
  return leader.servedMs - progress.caughtUpMs;
}

/** Also by an earlier stream: a follower reports once its opening is answered, which may be lost with the first batch. */
export function lastStored(leader: Leader, node: NodeId): Offset | undefined {
  const progress = leader.followers.get(node);
  return progress?.storedEnd ?? progress?.stuckAt;
}

/** By the node's clock, since when a follower lacks something or has no stream; undefined: for less than a tick. */
export function behindSinceMs(state: PartitionState, progress: Progress): number | undefined {
  const hasAll = progress.phase !== 'closed' && (progress.storedEnd ?? -1) >= state.log.end;
  return hasAll ? undefined : progress.behindSinceMs;
}
