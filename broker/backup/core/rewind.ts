/** Moves the position of a group or a queue back to where the restored log agrees with what it had read. */

import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import type { EpochHistory } from '../../storage/core/epoch-history.ts';

export interface RestoredLog {
  /** The end of the recovery point's range. Later records are newer than every position in it. */
  readonly pointEnd: Offset;
  readonly epochs: EpochHistory;
}

/**
 * `epoch` is that of the record before `position`, or 0 if unknown. After an unclean election, other
 * records have taken the offsets beyond that epoch's end. The restored log has epochs of its own, so
 * nobody would notice later, and those records would be skipped (rule restore-skips-no-work).
 */
export function rewind(position: Offset, epoch: LeaderEpoch, log: RestoredLog): Offset {
  const next = epoch === 0 ? undefined : log.epochs.find((start) => start.epoch > epoch);
  return offset(Math.min(position, log.pointEnd, next?.startOffset ?? position));
}
