import { describe, expect, it } from 'vitest';
import {
  continuesUploaded,
  endOfEpochWithUploaded,
} from '../../../../broker/replication/core/uploaded-log.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { sampleManifest } from '../../tiering/fixtures.ts';
import { applyInput, metadata, nodes, replica } from './builders.ts';

describe('continuesUploaded', () => {
  const uploaded = sampleManifest(1, 3);

  it.each([
    ['has the uploaded records and more', { start: 2, end: 9, epoch: 3 }, true],
    ['has deleted the uploaded records', { start: 4, end: 9, epoch: 5 }, true],
    ['ends before them', { start: 2, end: 3, epoch: 3 }, false],
    ['has other records at their offsets', { start: 0, end: 9, epoch: 1 }, false],
  ])('judges a log that %s', (_, { start, end, epoch }, continues) => {
    const history = [{ epoch: leaderEpoch(epoch), startOffset: offset(start) }];
    expect(
      continuesUploaded(
        { logStartOffset: offset(start), logEndOffset: offset(end), epochs: history },
        uploaded,
      ),
    ).toBe(continues);
  });
});

describe('endOfEpochWithUploaded', () => {
  /** Asks a leader whose local log starts at offset 6, in epoch 4. Each uploaded epoch has two records. */
  function endOf(epoch: number, uploadedEpochs: number[]) {
    const state = replica(8);
    const alone = metadata(
      { leaderEpoch: leaderEpoch(5), isr: nodes(1) },
      { minInsyncReplicas: 1 },
    );
    applyInput(state, { kind: 'metadata', metadata: alone });
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: alone.leaderEpoch });
    const history = [{ epoch: leaderEpoch(4), startOffset: offset(6) }];
    const log = { ...state.log, logStartOffset: offset(6), epochs: history };
    return endOfEpochWithUploaded(
      { ...state, log },
      sampleManifest(...uploadedEpochs),
      leaderEpoch(epoch),
    );
  }

  it('finds the end of an epoch whose records are only in the bucket', () => {
    expect(endOf(2, [1, 2, 3])).toEqual({ epoch: 2, offset: 4 });
  });

  it('names the previous epoch if the manifest proves that an epoch has no records', () => {
    expect(endOf(2, [1, 3])).toEqual({ epoch: 1, offset: 2 });
    expect(endOf(2, [1, 1, 1])).toEqual({ epoch: 1, offset: 6 });
  });

  it('does not report an epoch as lost because the manifest is out of date', () => {
    expect(endOf(2, [1])).toEqual({ epoch: 2, offset: 6 });
  });
});
