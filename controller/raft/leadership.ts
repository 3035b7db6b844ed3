/** Helpers for the points at which a controller gains or gives up its role in the quorum. */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import { isVoterIn, type VoterId } from './core/voter.ts';
import type { Quorum } from './quorum.ts';
import type { QuorumStatus } from './status.ts';

/** Calls `listener` each time this controller becomes the active controller. */
export function whenActive(quorum: Quorum, listener: (status: QuorumStatus) => void): void {
  let wasActive = false;
  quorum.watch((status) => {
    const becameActive = status.isActive && !wasActive;
    wasActive = status.isActive;
    if (becameActive) listener(status);
  });
}

/**
 * Calls `listener` when this controller is removed from the voter set. It may get no further
 * metadata updates.
 */
export function whenRemoved(quorum: Quorum, self: VoterId, listener: () => void): void {
  let wasVoter = false;
  quorum.watch((status) => {
    const isVoter = isVoterIn(status, self);
    const wasRemoved = wasVoter && !isVoter;
    wasVoter = isVoter;
    if (wasRemoved) listener();
  });
}

const transferPollMs = 20;

/**
 * Transfers leadership to the most up-to-date voter, so that a shutdown does not cost an election
 * timeout. Does nothing on a follower or a sole voter.
 */
export async function resignLeadership(quorum: Quorum, clock: Clock): Promise<void> {
  for (;;) {
    const { role, leader, voters, progress } = quorum.status;
    if (role !== 'leader') return;
    const others = voters.filter(({ nodeId }) => nodeId !== leader);
    const [best] = others.sort((a, b) => (progress.get(b.id) ?? 0) - (progress.get(a.id) ?? 0));
    if (best === undefined) return;
    try {
      return await quorum.transferTo(best.nodeId);
    } catch (caught) {
      // If an operator's transfer is in progress, wait until it succeeds or times out.
      const isRejected = HighwaterError.from(caught).code === 'INVALID_VOTERS';
      if (!isRejected || !isTransferring(quorum)) throw caught;
    }
    await waitUntil(() => !isTransferring(quorum), {
      clock,
      deadlineMs: Number.POSITIVE_INFINITY,
      pollMs: transferPollMs,
    });
  }
}

function isTransferring({ state: { role } }: Quorum): boolean {
  return role.kind === 'leader' && role.transfer !== undefined;
}
