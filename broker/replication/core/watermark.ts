/**
 * The high watermark: the offset below which every member of the maximal ISR has stored every
 * record. Consumers read only below it, and an acks=all write completes when it passes the batch.
 *
 * Invariants:
 * - It never decreases within an epoch (rule watermark-never-decreases).
 * - log start offset <= high watermark <= log end offset.
 * - It advances only while the committed ISR meets min ISR (rule watermark-needs-min-isr).
 * - It counts only reports that reach the start of the leader's epoch. Before that, a replica
 *   without the counted records could still win an election.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { minOffset, type Offset } from '../../../proto/model/offset.ts';
import type { Effect } from './effects.ts';
import { isBelowMinIsr } from './metadata.ts';
import type { Leader, ReplicaState } from './state.ts';

/** Moves a leader's watermark as far as the reports allow. */
export function advanceWatermark(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { committed, pending } = leader;
  if (isBelowMinIsr(state, leader)) return;
  let lowest: Offset | undefined;
  for (const node of pending?.maximalIsr ?? committed.isr) {
    const end = countedEnd(state, leader, node);
    if (end === undefined) return; // No report in this epoch, so its log is unknown.
    if (lowest === undefined || end < lowest) lowest = end;
  }
  if (lowest === undefined) return;
  // A follower that is about to join the ISR counts too (rule watermark-waits-for-joiners).
  const joinerEnd = leader.awaited && countedEnd(state, leader, leader.awaited.node);
  raiseWatermark(state, minOffset(lowest, joinerEnd ?? lowest), effects);
}

/** Raises the high watermark, capped at the log end offset. A lower value is stale and ignored. */
export function raiseWatermark(state: ReplicaState, target: Offset, effects: Effect[]): void {
  const reached = minOffset(target, state.log.logEndOffset);
  if (reached <= state.highWatermark) return;
  state.highWatermark = reached;
  effects.push({ kind: 'watermark', offset: reached });
}

/**
 * A replica's stored end, or undefined until it has verified this epoch. That includes the leader,
 * which must first store everything it had when it was elected.
 */
export function countedEnd(state: ReplicaState, leader: Leader, node: NodeId): Offset | undefined {
  if (node !== state.self) return leader.followers.get(node)?.storedEnd;
  const isVerified = state.verifiedEpoch >= leader.epoch;
  return isVerified ? state.log.storedEnd : undefined;
}
