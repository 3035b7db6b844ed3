/**
 * The verified epoch is the highest leader epoch in which this replica's stored log has reached the
 * epoch's start: the leader's log end at its election (rule 6.5).
 *
 * It is what elections compare first, and two simpler choices lose records. The epoch of the last
 * record: a leader that appends nothing may acknowledge records of older epochs, and a replica with a
 * younger unacknowledged one would beat the holders (Raft's figure 8). The epoch at the opening of
 * the stream: a follower that agreed on a prefix and has not fetched the rest would beat them too.
 *
 * Invariant: it is durable before the first report that counts in its epoch.
 */
import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import { type LeaderEpoch, leaderEpoch, type Offset } from '../../../proto/model/offset.ts';
import { type EpochHistory, latestEpoch } from '../../storage/core/epoch-history.ts';
import type { Effect } from './effects.ts';
import type { PartitionState } from './state.ts';

/** Has the epoch made durable once the stored log reaches its start; at most once for each epoch. */
export function maybeVerify(
  state: PartitionState,
  epoch: LeaderEpoch,
  epochStart: Offset,
  effects: Effect[],
): void {
  if (epoch <= state.persistingEpoch) return;
  if (state.log.stored < epochStart && state.rules.verifiedAtEpochStart) return;
  state.persistingEpoch = epoch;
  effects.push({ kind: 'persist-verified-epoch', epoch });
}

/** The latest epoch of whose history a log is known to be a part. */
export function agreedEpoch(verified: LeaderEpoch | undefined, history: EpochHistory): number {
  return Math.max(verified ?? 0, latestEpoch(history) ?? 0);
}

/**
 * For a log that is emptied. With an epoch from before an unclean election, the little that it has copied anew would
 * win the next one over a whole log. Any other epoch stays: a replica in sync is emptied too where all records are
 * deleted, and without it would lose a clean election to one that is far behind.
 */
export function forgetLostEpoch(state: PartitionState, effects: Effect[]): void {
  const { metadata, persistingEpoch } = state;
  if (persistingEpoch === 0 || !predatesUncleanElection(persistingEpoch, metadata?.uncleanEpoch))
    return;
  state.verifiedEpoch = leaderEpoch(0);
  state.persistingEpoch = leaderEpoch(0);
  effects.push({ kind: 'forget-verified-epoch' });
}
