/**
 * What must hold after every step. These checks take constant time, so they also run in production, where
 * a violation stops the node. The simulator adds those that visit every follower and waiting request.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { isBelowMinIsr } from './metadata.ts';
import type { ReplicaState, Role } from './state.ts';

export function assertStep(state: ReplicaState, roleBefore: Role, watermarkBefore: Offset): void {
  const { log, highWatermark, role } = state;
  invariant(
    log.logStartOffset <= highWatermark && highWatermark <= log.logEndOffset,
    'the high watermark lies within the log',
  );
  invariant(log.storedEnd <= log.logEndOffset, 'the stored end lies within the log');
  invariant(state.verifiedEpoch <= state.persistingEpoch, 'an epoch is verified only once written');
  if (role.kind !== 'leader') return;
  invariant(!log.isTruncating, 'a leader never truncates its log');
  if (role !== roleBefore || highWatermark === watermarkBefore) return;
  invariant(highWatermark > watermarkBefore, "a leader's high watermark never decreases");
  invariant(!isBelowMinIsr(state, role), 'the high watermark stands still below min ISR');
}
