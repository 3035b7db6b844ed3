/** What the lease says of one partition (rule 6.7): that nobody else leads it, unless its leader has asked for that. */
import type { Leader, PartitionState } from './state.ts';

/** It has asked for a round, which may be decided before it hears: what it took alone meanwhile would be cut. */
export function mayBeReplaced({ hasHandedOver, pending }: Leader): boolean {
  return hasHandedOver || pending?.mayGiveWay === true;
}

/** Whether this replica may answer by what it knows, without asking anybody. */
export function isCoveredByLease({ isLeaseHeld, role }: PartitionState): boolean {
  return isLeaseHeld && !(role.kind === 'leader' && mayBeReplaced(role));
}
