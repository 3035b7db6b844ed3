import { describe, expect, it } from 'vitest';
import {
  type EpochHistory,
  trimEpochs,
  truncateEpochs,
} from '../../../../broker/storage/core/epoch-history.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';

function history(...entries: readonly (readonly [number, number])[]): EpochHistory {
  return entries.map(([epoch, start]) => ({
    epoch: leaderEpoch(epoch),
    startOffset: offset(start),
  }));
}

describe('epoch history', () => {
  it('truncateEpochs drops an empty epoch that starts at the log end (KAFKA-10706)', () => {
    const truncated = truncateEpochs(history([1, 0], [3, 8]), offset(8));
    expect(truncated).toEqual(history([1, 0]));
  });

  it('trimEpochs keeps the epoch that contains the new log start offset', () => {
    expect(trimEpochs(history([1, 0], [2, 5], [4, 9]), offset(7))).toEqual(history([2, 7], [4, 9]));
    expect(trimEpochs(history([1, 3], [2, 5]), offset(2))).toEqual(history([1, 3], [2, 5]));
    expect(trimEpochs(history([1, 0], [2, 5]), offset(5))).toEqual(history([2, 5]));
  });
});
