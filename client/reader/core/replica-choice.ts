/** The policy for choosing which replica to fetch from. */
import type { NodeId } from '../../../proto/model/ids.ts';

/** `nearest` is an in-sync replica in the reader's rack, or failing that any in-sync replica. */
export type ReadFrom = 'leader' | 'nearest' | NodeId;

/** A replica as the metadata shows it. */
export interface ReplicaCandidate {
  readonly nodeId: NodeId;
  readonly rack: string;
  readonly isLeader: boolean;
  readonly isInSync: boolean;
  /** The broker is not fenced. */
  readonly isLive: boolean;
  /** A recent fetch from this replica failed or stalled. */
  readonly isAvoided: boolean;
}

/** `tieBreaker` is a random number, fixed per partition, that spreads readers across replicas. */
interface ReplicaPreference {
  readonly readFrom: ReadFrom;
  readonly rack: string | undefined;
  readonly tieBreaker: number;
}

/** Returns undefined while the required replica is unavailable. */
export function chooseReplica(
  candidates: readonly ReplicaCandidate[],
  preference: ReplicaPreference,
): ReplicaCandidate | undefined {
  const leader = candidates.find((replica) => replica.isLeader);
  if (preference.readFrom === 'leader') return leader;
  if (preference.readFrom !== 'nearest')
    return candidates.find((replica) => replica.nodeId === preference.readFrom);
  const eligible = candidates.filter(
    (replica) => replica.isLive && replica.isInSync && !replica.isAvoided,
  );
  const sameRack = eligible.filter(
    (replica) => preference.rack !== undefined && replica.rack === preference.rack,
  );
  const pool = sameRack.length > 0 ? sameRack : eligible;
  // Fall back to the leader when no replica is eligible.
  return pool[preference.tieBreaker % Math.max(1, pool.length)] ?? leader ?? candidates[0];
}
