/**
 * Deletions of records that never pause would keep a follower out of the in-sync set for good: by the time it has
 * begun anew at the leader's start, or deleted up to it, that has moved on. So the start stands still for it (rule B3.4).
 *
 * Invariant: deletions wait for one pause at the most, and go on for most of the time whatever a follower does.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { isStartChased, nearMs } from './core/joining.ts';
import type { PartitionState } from './core/state.ts';

const everyMs = 5 * nearMs;

export class DeletionPause {
  #sinceMs = -Infinity;

  /** What a deletion has to wait for, if anything. Rejects where the replica no longer leads by then. */
  before(state: PartitionState, clock: Clock): Promise<void> | undefined {
    const { role } = state;
    if (role.kind !== 'leader') return undefined;
    const nowMs = clock.now();
    if (nowMs >= this.#sinceMs + everyMs && isStartChased(state, role)) this.#sinceMs = nowMs;
    const leftMs = this.#sinceMs + nearMs - nowMs;
    if (leftMs <= 0) return undefined;
    return new Promise((resolve, reject) => {
      clock.after(leftMs, () => {
        if (state.role === role) resolve();
        else reject(new HighwaterError('NOT_LEADER', 'the leader changed before it deleted'));
      });
    });
  }
}
