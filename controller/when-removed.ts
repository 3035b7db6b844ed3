/** The moment at which this controller votes no more: from then on it may hear of nothing. */
import { isVoterIn, type VoterId } from './raft/core/voter.ts';
import type { Quorum } from './raft/driver.ts';

/** Calls back each time this controller has been taken out of the voters. */
export function whenRemoved(quorum: Quorum, self: VoterId, removed: () => void): void {
  let wasVoter = false;
  quorum.watch((status) => {
    const isVoter = isVoterIn(status, self);
    const hasGone = wasVoter && !isVoter;
    wasVoter = isVoter;
    if (hasGone) removed();
  });
}
