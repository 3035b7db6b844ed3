/** What a replica may claim in an election round: a suspect no more than its log still has (rules 6.5, 6.6). */
import type { PromiseAnswer } from '../../proto/generated/highwater/peer/v1/control.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { epochAt } from '../storage/core/epoch-history.ts';
import type { ReplicaLog } from './replica-log.ts';

interface Claim {
  readonly verifiedEpoch: LeaderEpoch;
  readonly storedEnd: Offset;
}

export function goodPartOf(log: ReplicaLog, claim: Claim & { readonly isSuspect: boolean }): Claim {
  const { verifiedEpoch, storedEnd } = claim;
  // Only a suspect may have bad bytes: whoever is trusted tells all that it has, or it may lose the election.
  if (!claim.isSuspect || !log.isDamaged) return { verifiedEpoch, storedEnd };
  const end = offset(Math.min(storedEnd, log.goodEnd));
  // An epoch is verified no longer whose start is lost, or what is left of this log would win over a longer one.
  const reached = epochAt(log.history, end) ?? leaderEpoch(0);
  return { verifiedEpoch: reached < verifiedEpoch ? reached : verifiedEpoch, storedEnd: end };
}

/** What only an unclean election looks at: whose records a log ends with, if it has any below `end`. */
export function tailOf(
  log: ReplicaLog,
  end: Offset,
): Pick<PromiseAnswer, 'lastEpoch' | 'lastEpochStart'> {
  const last = log.history.findLast(({ startOffset }) => startOffset < end);
  return { lastEpoch: last?.epoch, lastEpochStart: last?.startOffset };
}
