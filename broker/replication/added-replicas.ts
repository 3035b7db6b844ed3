/** Where a partition stood when a move added a replica to it. */
import type { PartitionState } from '../../proto/metadata/records.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';

export interface Addition {
  /** A replica that was never heard lags no longer than since then. */
  readonly atMs: number;
  /**
   * What lies below it is sent at the rate of moves. Paced up to the end at each opening, a move that is slower than the
   * writes would be further from its end after each lost link or change of leader, and each time retention passes it.
   */
  readonly logEnd: Offset;
}

export type Additions = ReadonlyMap<NodeId, Addition>;

export type MovedPartition = Pick<PartitionState, 'adding' | 'removing' | 'isr'>;

interface Witness {
  readonly additions: Additions | undefined;
  readonly state: { readonly self: NodeId };
  readonly log: { readonly endOffset: Offset };
  readonly nowMs: number;
}

/** What a replica keeps of them from this metadata on. Each one in sync does: it may lead before the move is over. */
export function additionsAt(witness: Witness, partition: MovedPartition): Additions | undefined {
  const { adding, removing, isr } = partition;
  const { additions, state, log } = witness;
  if (adding.length + removing.length === 0 || !isr.includes(state.self)) return undefined;
  // One whose move was cancelled is a follower until it is removed.
  const cancelled = removing.filter((node) => additions?.has(node));
  const now = { atMs: witness.nowMs, logEnd: log.endOffset };
  return new Map([...adding, ...cancelled].map((node) => [node, additions?.get(node) ?? now]));
}
