/**
 * Finds where two logs diverge from their leader epoch histories (rule find-divergence-by-epoch, KIP-101, KIP-279).
 *
 * The high watermark plays no part. A follower's copy trails what is committed, so truncating to it
 * would lose records.
 */
import type { LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import type { EpochHistory } from '../../storage/core/epoch-history.ts';

/** A log's epoch history. The last epoch ends at the log end offset. */
export interface EpochView {
  readonly epochs: EpochHistory;
  readonly logEndOffset: Offset;
}

/** An epoch and its exclusive end offset. `epoch` is undefined if the log has none that old. */
export interface EpochEnd {
  readonly epoch: LeaderEpoch | undefined;
  readonly endOffset: Offset;
}

/** The epoch of a log's last record, or undefined if it has none. */
export function lastEpoch(log: EpochView): LeaderEpoch | undefined {
  return log.epochs.at(-1)?.epoch;
}

/**
 * Returns the log's largest epoch not above `epoch`, with its end offset. If there is none, the
 * offset is the start of the log's first epoch, since nothing earlier is known.
 */
export function epochEnd(log: EpochView, epoch: LeaderEpoch | undefined): EpochEnd {
  let found: LeaderEpoch | undefined;
  for (const entry of log.epochs) {
    if (epoch === undefined || entry.epoch > epoch) {
      return { epoch: found, endOffset: entry.startOffset };
    }
    found = entry.epoch;
  }
  return { epoch: found, endOffset: log.logEndOffset };
}

export type Agreement =
  { readonly kind: 'agree' } | { readonly kind: 'diverged'; readonly at: EpochEnd };

/**
 * Compares a follower's log tail with the leader's log. The follower must have asked in the epoch
 * that this leader leads (rule divergence-from-current-leader).
 *
 * An empty follower has nothing that could differ, wherever its log starts: the records below its
 * start were committed before it deleted them.
 */
export function compareTail(
  leader: EpochView,
  followerLastEpoch: LeaderEpoch | undefined,
  followerEnd: Offset,
): Agreement {
  if (followerLastEpoch === undefined) {
    if (followerEnd <= leader.logEndOffset) return { kind: 'agree' };
    return { kind: 'diverged', at: { epoch: undefined, endOffset: leader.logEndOffset } };
  }
  const at = epochEnd(leader, followerLastEpoch);
  const agrees = at.epoch === followerLastEpoch && followerEnd <= at.endOffset;
  return agrees ? { kind: 'agree' } : { kind: 'diverged', at };
}

/**
 * Returns the offset to which a follower truncates after a `diverged` response.
 *
 * If it has the leader's epoch too, that is the smaller of the two end offsets. Otherwise it keeps
 * its own next lower epoch whole and asks again, because the leader's offset could fall anywhere in
 * that epoch, even inside a batch (KIP-279).
 */
export function truncationPoint(follower: EpochView, leaderEnd: EpochEnd): Offset {
  const own = epochEnd(follower, leaderEnd.epoch);
  if (own.epoch !== leaderEnd.epoch) return own.endOffset;
  return own.endOffset < leaderEnd.endOffset ? own.endOffset : leaderEnd.endOffset;
}
