import { expect, it } from 'vitest';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { setAttributes } from '../../../../proto/records/batch-header.ts';
import { layout } from '../../../../proto/records/batch-layout.ts';
import { writeInt64 } from '../../../../proto/records/int64.ts';
import { selectCommitted } from '../../../../tools/mirror/core/committed-batches.ts';

/** A batch with two records. */
function batchAt(offset: number): Buffer {
  const builder = new BatchBuilder({ maxBytes: 1024 });
  for (const value of ['a', 'b']) builder.append(1, null, value);
  const batch = Buffer.from(builder.seal({ producerId: -1, producerEpoch: -1, baseSequence: -1 }));
  writeInt64(batch, offset, layout.baseOffset);
  return batch;
}

function afterFirst(second: Buffer, checksRecords = false) {
  const records = Buffer.concat([batchAt(0), second]);
  const { headers, next, obstacle } = selectCommitted(
    { records, abortedTransactions: null },
    0,
    checksRecords,
  );
  expect([headers.length, next]).toEqual([1, 2]);
  return obstacle;
}

it('leaves a partial batch to the next fetch', () => {
  for (const length of [5, 40]) expect(afterFirst(batchAt(2).subarray(0, length))).toBeUndefined();
});

it('stops at a batch that is too large, and knows where it ends', () => {
  const large = Buffer.concat([batchAt(2)], limits.maxBatchBytes + 1);
  large.writeInt32BE(large.length - layout.leaderEpoch, layout.batchLength);
  expect(afterFirst(large)).toEqual({
    reason: expect.stringContaining('10485761 bytes') as unknown,
    next: 4,
  });
});

it('stops at a corrupt batch, an old format, or records that cannot be decompressed', () => {
  expect(afterFirst(batchAt(2).fill(9, layout.records))?.reason).toContain('checksum');
  expect(afterFirst(batchAt(2).fill(1, layout.magic, layout.magic + 1))?.reason).toContain('0.11');
  expect(afterFirst(setAttributes(batchAt(2), 1), true)?.reason).toContain('gzip');
});
