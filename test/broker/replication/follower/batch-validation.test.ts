import { describe, expect, it } from 'vitest';
import { validateBatches } from '../../../../broker/replication/follower/batch-validation.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../../proto/records/batch-header.ts';
import { emptyBatch } from '../../../../proto/records/empty-batch.ts';
import { batch } from '../../storage/batches.ts';

const span = { baseOffset: 10, lastOffset: 29, leaderEpoch: 1, maxTimestamp: 5 };

const validate = (bytes: Buffer, from: number): ReturnType<typeof validateBatches> =>
  validateBatches({
    stream: 1,
    leaderEpoch: leaderEpoch(1),
    baseOffset: offset(from),
    bytes,
    highWatermark: offset(0),
  });

describe('validateBatches', () => {
  it('trims an empty batch that starts before the log end', () => {
    const run = validate(
      Buffer.concat([emptyBatch(span), batch({ baseOffset: 30, epoch: 1 })]),
      20,
    );
    expect(run?.endOffset).toBe(31);
    expect(run?.epochs).toEqual([{ epoch: 1, startOffset: 20 }]);
    const header = readBatchHeader(run?.batches[0] ?? Buffer.alloc(0), 0);
    expect(header).toMatchObject({ baseOffset: 20, lastOffset: 29, recordCount: 0 });
  });

  it('rejects a gap in the offsets', () => {
    const later = batch({ baseOffset: 21, epoch: 1 });
    expect(validate(later, 20)).toBeUndefined();
    expect(
      validate(Buffer.concat([batch({ baseOffset: 19, epoch: 1 }), later]), 19),
    ).toBeUndefined();
    expect(validate(later, 21)?.endOffset).toBe(22);
  });

  it('rejects records that start before the log end', () => {
    expect(validate(batch({ baseOffset: 10, count: 20, epoch: 1 }), 20)).toBeUndefined();
    expect(validate(batch({ baseOffset: 20, count: 20, epoch: 1 }), 20)?.endOffset).toBe(40);
  });

  it('rejects decreasing epochs and an epoch above the current one', () => {
    expect(validate(batch({ baseOffset: 20, epoch: 2 }), 20)).toBeUndefined();
    const [earlier, later] = [batch({ baseOffset: 21 }), batch({ baseOffset: 20, epoch: 1 })];
    expect(validate(Buffer.concat([later, earlier]), 20)).toBeUndefined();
    expect(validate(earlier, 21)?.epochs).toEqual([{ epoch: 0, startOffset: 21 }]);
  });
});
