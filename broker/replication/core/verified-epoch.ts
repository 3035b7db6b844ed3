/**
 * The *verified epoch* is the highest leader epoch whose start offset this replica's stored log has
 * reached. An epoch starts at its leader's log end offset at election time (rule elections-compare-logs).
 *
 * Elections compare it first. Two simpler choices would lose records:
 * - The epoch of the last record. A leader that appends nothing can still commit records of older
 *   epochs, and a replica with a newer uncommitted record would beat their holders (Raft, figure
 *   8).
 * - The epoch of the stream. A follower that has only matched a prefix would beat them too.
 *
 * Invariant: the verified epoch is durable before the first stored end is reported in it.
 */
import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import { type LeaderEpoch, leaderEpoch, type Offset } from '../../../proto/model/offset.ts';
import { type EpochHistory, latestEpoch } from '../../storage/core/epoch-history.ts';
import type { Effect } from './effects.ts';
import type { ReplicaState } from './state.ts';

/** Persists `epoch` as verified once the stored log reaches its start, at most once per epoch. */
export function maybeVerify(
  state: ReplicaState,
  epoch: LeaderEpoch,
  epochStart: Offset,
  effects: Effect[],
): void {
  if (epoch <= state.persistingEpoch) return;
  if (state.log.storedEnd < epochStart) return;
  state.persistingEpoch = epoch;
  effects.push({ kind: 'persist-verified-epoch', epoch });
}

/** The latest epoch to whose history the log is known to belong. */
export function agreedEpoch(verified: LeaderEpoch | undefined, history: EpochHistory): number {
  return Math.max(verified ?? 0, latestEpoch(history) ?? 0);
}

/**
 * Resets the verified epoch of an emptied log if it predates an unclean election. Otherwise a
 * partial new copy could beat a complete log in the next one.
 *
 * Any other epoch is kept. An in-sync replica is also emptied when all records are deleted, and
 * without its epoch it would lose a clean election to a replica that is far behind.
 */
export function forgetLostEpoch(state: ReplicaState, effects: Effect[]): void {
  const { metadata, persistingEpoch } = state;
  if (persistingEpoch === 0 || !predatesUncleanElection(persistingEpoch, metadata?.uncleanEpoch))
    return;
  state.verifiedEpoch = leaderEpoch(0);
  state.persistingEpoch = leaderEpoch(0);
  effects.push({ kind: 'forget-verified-epoch' });
}
