import { describe, expect, it } from 'vitest';
import { Replay } from '../../../../broker/backup/core/replay.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { batchHeaders, stampBatch } from '../../../../proto/records/batch-header.ts';

function batchAt(at: number): Buffer {
  const builder = new BatchBuilder({ maxBytes: 100 });
  builder.append(1, null, null);
  const batch = builder.seal();
  stampBatch(batch, 0, { baseOffset: offset(at), leaderEpoch: leaderEpoch(1) });
  return batch;
}

/** Each request's batches, as `first-last:records`. */
function replay(logEnd: number, offsets: readonly number[], end: number): string[][] {
  return Array.from(new Replay(logEnd).requests(offsets.map(batchAt), end), (request) =>
    Array.from(
      batchHeaders(request),
      ({ baseOffset, lastOffset, recordCount }) => `${baseOffset}-${lastOffset}:${recordCount}`,
    ),
  );
}

describe('Replay', () => {
  it('fills gaps, so that every record keeps its offset', () => {
    expect(replay(0, [2, 5], 8)).toEqual([['0-1:0', '2-2:1', '3-4:0', '5-5:1', '6-7:0']]);
  });

  it('resumes in the middle of a gap', () => {
    expect(replay(4, [2, 5], 6)).toEqual([['4-4:0', '5-5:1']]);
  });

  it('limits the span of a batch and the batches in a request', () => {
    expect(replay(0, [], 2 ** 40).map(({ length }) => length)).toEqual([1_000, 24]);
  });
});
