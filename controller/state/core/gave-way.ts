/**
 * When a broker that gave way (rule B3.20) gets leaderships back. That it follows in sync does not show that enough
 * others reach it, and each try that fails stops writes for as long as followers may lag. So the balance pauses for
 * as long as it has been giving way: not at all after one incident, and longer and longer where the fault lasts.
 */
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';

/** For each broker, when it gave way first of the times in a row, and when it may be tried again. */
export type GaveWay = Map<NodeId, { readonly firstMs: number; readonly againMs: number }>;

const pauseMsMax = 600_000;

/** No other round begins with a successor that was not asked for before, and with nobody in sync. */
export function whoGivesWay(
  before: PartitionState | undefined,
  after: PartitionState,
): NodeId | undefined {
  const isOffered = after.successor !== undefined && after.successor !== before?.successor;
  return isOffered && after.isr.length === 0 ? before?.leader : undefined;
}

export function noteGivingWay(gaveWay: GaveWay, node: NodeId, nowMs: number): void {
  const last = gaveWay.get(node);
  const isInRow = last !== undefined && nowMs < last.againMs + pauseMsMax;
  const firstMs = isInRow ? last.firstMs : nowMs;
  gaveWay.set(node, { firstMs, againMs: nowMs + Math.min(nowMs - firstMs, pauseMsMax) });
}

export function isKeptFromLead(gaveWay: GaveWay, node: NodeId, nowMs: number): boolean {
  return nowMs < (gaveWay.get(node)?.againMs ?? nowMs);
}
