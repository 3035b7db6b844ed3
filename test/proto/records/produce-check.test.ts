import { describe, expect, it } from 'vitest';
import { limits } from '../../../proto/model/limits/limits.ts';
import { attributeBits, layout, minRecordBytes } from '../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { checkProducedBatch } from '../../../proto/records/produce-check.ts';
import { encode, sampleRecords } from './records.ts';

const records = sampleRecords().slice(0, 5);
const validBatch = encode(records, { producerId: 7, producerEpoch: 0, baseSequence: 0 });

const attributes =
  (bits: number) =>
  (batch: Buffer): void => {
    batch.writeUInt16BE(bits, layout.attributes);
  };
const int32 =
  (at: number, value: number) =>
  (batch: Buffer): void => {
    batch.writeInt32BE(value, at);
  };
const int64 =
  (at: number, value: bigint) =>
  (batch: Buffer): void => {
    batch.writeBigInt64BE(value, at);
  };

/** Returns a modified copy with a recomputed checksum. */
function modify(change: (batch: Buffer) => void): Buffer {
  const batch = Buffer.from(validBatch);
  change(batch);
  batch.writeUInt32BE(crc32c(batch.subarray(layout.attributes)), layout.crc);
  return batch;
}

function check(batch: Buffer, maxBatchBytes = 1_048_576): unknown {
  return checkProducedBatch(batch, maxBatchBytes);
}

describe('checkProducedBatch', () => {
  it('accepts a batch in the middle of a larger buffer', () => {
    const frame = Buffer.concat([Buffer.alloc(9, 0xff), validBatch, Buffer.alloc(9, 0xff)]);
    const view = frame.subarray(9, 9 + validBatch.length);
    expect(checkProducedBatch(view, 1_000_000)).toMatchObject({
      kind: 'batch',
      recordCount: 5,
    });
  });

  it('ignores the base offset and leader epoch sent by the client', () => {
    expect(check(modify(int64(layout.baseOffset, 99n)))).toMatchObject({ kind: 'batch' });
    expect(check(modify(int32(layout.leaderEpoch, 12)))).toMatchObject({ kind: 'batch' });
  });

  it('ignores the epoch and sequence when the producer ID is -1', () => {
    const seal = { producerId: -1, producerEpoch: 0, baseSequence: 0 };
    expect(check(encode(records, seal))).toMatchObject({ kind: 'batch' });
    expect(check(encode(records))).toMatchObject({ kind: 'batch' });
  });

  it.each([
    [
      'an unsupported magic byte',
      (batch: Buffer) => batch.writeUInt8(1, layout.magic),
      'CORRUPT_BATCH',
    ],
    ['a length too short', int32(layout.batchLength, 49), 'CORRUPT_BATCH'],
    ['a length too long', int32(layout.batchLength, validBatch.length), 'CORRUPT_BATCH'],
    ['no records', int32(layout.recordCount, 0), 'INVALID_RECORD'],
    ['fewer records than offsets', int32(layout.recordCount, 4), 'INVALID_RECORD'],
    ['more records than offsets', int32(layout.recordCount, 6), 'CORRUPT_BATCH'],
    ['a negative offset delta', int32(layout.lastOffsetDelta, -1), 'CORRUPT_BATCH'],
    ['a control bit', attributes(attributeBits.control), 'INVALID_RECORD'],
    [
      'a forged transaction marker',
      attributes(attributeBits.transactional | attributeBits.control),
      'INVALID_RECORD',
    ],
    ['log append time', attributes(attributeBits.logAppendTime), 'INVALID_RECORD'],
    ['a delete horizon', attributes(attributeBits.deleteHorizon), 'INVALID_RECORD'],
    ['an unknown attribute', attributes(1 << 15), 'INVALID_RECORD'],
    ['an unknown codec', attributes(5), 'UNSUPPORTED_COMPRESSION'],
    ['a negative producer id', int64(layout.producerId, -2n), 'INVALID_RECORD'],
    [
      'a negative epoch',
      (batch: Buffer) => batch.writeInt16BE(-1, layout.producerEpoch),
      'INVALID_RECORD',
    ],
    ['a negative sequence', int32(layout.baseSequence, -1), 'INVALID_RECORD'],
    ['a negative timestamp', int64(layout.baseTimestamp, -2n), 'INVALID_TIMESTAMP'],
    ['a timestamp above 2^53', int64(layout.maxTimestamp, 2n ** 60n), 'INVALID_TIMESTAMP'],
  ])('rejects a batch with %s', (_what, change, code) => {
    expect(check(modify(change))).toMatchObject({ kind: 'error', code });
  });

  it('rejects a compressed batch that claims more records than could be decompressed', () => {
    const claiming = (count: number): Buffer =>
      modify((batch) => {
        attributes(1)(batch);
        int32(layout.recordCount, count)(batch);
        int32(layout.lastOffsetDelta, count - 1)(batch);
      });
    const maxCount = Math.floor(limits.maxBatchBytes / minRecordBytes);
    expect(check(claiming(maxCount))).toMatchObject({ kind: 'batch' });
    for (const count of [maxCount + 1, 2 ** 31 - 1])
      expect(check(claiming(count))).toMatchObject({ kind: 'error', code: 'CORRUPT_BATCH' });
  });

  it('rejects a wrong checksum, trailing bytes and missing bytes', () => {
    const flipped = Buffer.from(validBatch);
    flipped.writeUInt8(flipped.readUInt8(flipped.length - 1) ^ 1, flipped.length - 1);
    expect(check(flipped)).toMatchObject({ code: 'CORRUPT_BATCH' });
    expect(check(Buffer.concat([validBatch, Buffer.alloc(1)]))).toMatchObject({
      code: 'CORRUPT_BATCH',
    });
    expect(check(validBatch.subarray(0, validBatch.length - 1))).toMatchObject({
      code: 'CORRUPT_BATCH',
    });
    expect(check(validBatch.subarray(0, 5))).toMatchObject({ code: 'CORRUPT_BATCH' });
    expect(check(Buffer.alloc(0))).toMatchObject({ code: 'CORRUPT_BATCH' });
  });

  it("rejects a batch above the topic's size limit", () => {
    expect(check(validBatch, validBatch.length)).toMatchObject({ kind: 'batch' });
    expect(check(validBatch, validBatch.length - 1)).toMatchObject({
      kind: 'error',
      code: 'RECORD_TOO_LARGE',
    });
  });

  it('accepts sequences that wrap at 2^31 - 1', () => {
    expect(check(modify(int32(layout.baseSequence, 2 ** 31 - 1)))).toMatchObject({
      kind: 'batch',
    });
  });
});
