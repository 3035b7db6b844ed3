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
import type { Offset } from '../../../proto/model/offset.ts';
import type { Effect } from './effects.ts';
import { isBelowMinIsr } from './metadata.ts';
import type { Leader, PartitionState } from './state.ts';

/** Moves a leader's watermark as far as the reports allow. */
export function advanceWatermark(state: PartitionState, leader: Leader, effects: Effect[]): void {
  const { committed, pending } = leader;
  if (isBelowMinIsr(state, leader)) return;
  let lowest: Offset | undefined;
  for (const node of pending?.maximalIsr ?? committed.isr) {
    const end = countedEnd(state, leader, node);
    if (end === undefined) return; // No report in this epoch, so its log is unknown.
    if (lowest === undefined || end < lowest) lowest = end;
  }
  if (lowest === undefined) return;
  const joining = leader.awaited && countedEnd(state, leader, leader.awaited.node);
  if (joining !== undefined && joining <= state.highWatermark) return; // Rule watermark-waits-for-joiners.
  raiseWatermark(state, joining !== undefined && joining < lowest ? joining : lowest, effects);
}

/** Raises the high watermark, capped at the log end offset. A lower value is stale and ignored. */
export function raiseWatermark(state: PartitionState, target: Offset, effects: Effect[]): void {
  const reached = target < state.log.logEndOffset ? target : state.log.logEndOffset;
  if (reached <= state.highWatermark) return;
  state.highWatermark = reached;
  effects.push({ kind: 'watermark', offset: reached });
}

/**
 * A replica's stored end, or undefined until it has verified this epoch. That includes the leader,
 * which must first store everything it had when it was elected.
 */
export function countedEnd(
  state: PartitionState,
  leader: Leader,
  node: NodeId,
): Offset | undefined {
  if (node !== state.self) return leader.followers.get(node)?.storedEnd;
  const isVerified = state.verifiedEpoch >= leader.epoch;
  return isVerified ? state.log.storedEnd : undefined;
}
