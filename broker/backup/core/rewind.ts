/** Moves the position of a group or a queue back to where the restored log agrees with what it had read. */

import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import type { EpochHistory } from '../../storage/core/epoch-history.ts';

export interface RestoredLog {
  /** The end of the recovery point's range. Later records are newer than every position in it. */
  readonly pointEnd: Offset;
  readonly epochs: EpochHistory;
}

/**
 * Returns the position to resume from. `epoch` is the leader epoch of the record before `position`, or 0 if
 * unknown. An unclean election may have replaced the records beyond that epoch's end. The restored log has
 * new epochs, so a consumer would not notice and would skip them (rule restore-skips-no-work).
 */
export function rewind(position: Offset, epoch: LeaderEpoch, log: RestoredLog): Offset {
  const next = epoch === 0 ? undefined : log.epochs.find((start) => start.epoch > epoch);
  return offset(Math.min(position, log.pointEnd, next?.startOffset ?? position));
}
