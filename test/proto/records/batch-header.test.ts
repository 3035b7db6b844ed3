import { describe, expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import {
  crcMatches,
  nextBatch,
  readBatchHeader,
  stampBatch,
} from '../../../proto/records/batch-header.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { encode, sampleRecords } from './records.ts';

const records = sampleRecords();
const batch = encode(records, { producerId: 7, producerEpoch: 3, baseSequence: 2_147_483_647 });

describe('batch header', () => {
  it('exposes the offsets, timestamps and producer fields', () => {
    expect(readBatchHeader(batch, 0)).toMatchObject({
      kind: 'batch',
      byteLength: batch.length,
      baseOffset: 0,
      lastOffset: records.length - 1,
      recordCount: records.length,
      leaderEpoch: -1,
      compression: 0,
      baseTimestamp: records[0]?.timestamp,
      maxTimestamp: Math.max(...records.map(({ timestamp }) => timestamp)),
      producerId: 7,
      producerEpoch: 3,
      baseSequence: 2_147_483_647,
    });
  });

  it('keeps a valid checksum when the leader assigns the base offset and leader epoch', () => {
    const stamped = Buffer.concat([Buffer.alloc(5), batch]);
    stampBatch(stamped, 5, { baseOffset: offset(2 ** 40), leaderEpoch: leaderEpoch(9) });
    const header = readBatchHeader(stamped, 5);
    expect(header).toMatchObject({ kind: 'batch', at: 5, baseOffset: 2 ** 40, leaderEpoch: 9 });
    expect(header.kind === 'batch' && crcMatches(stamped, header)).toBe(true);
  });

  it('is rejected if an offset or timestamp exceeds 2^53 - 1', () => {
    const atLimit = Buffer.from(batch);
    atLimit.writeBigInt64BE(2n ** 53n - 1n - BigInt(records.length), layout.baseOffset);
    expect(readBatchHeader(atLimit, 0).kind).toBe('batch');
    const beyond = [
      [layout.baseOffset, 2n ** 53n - 1n, 'CORRUPT_BATCH'],
      [layout.baseOffset, 2n ** 53n + 1n, 'CORRUPT_BATCH'],
      [layout.baseOffset, -1n, 'CORRUPT_BATCH'],
      [layout.producerId, 2n ** 62n, 'CORRUPT_BATCH'],
      [layout.baseTimestamp, 2n ** 53n, 'INVALID_TIMESTAMP'],
      [layout.maxTimestamp, -(2n ** 63n), 'INVALID_TIMESTAMP'],
    ] as const;
    for (const [at, value, code] of beyond) {
      const bad = Buffer.from(batch);
      bad.writeBigInt64BE(value, at);
      expect(readBatchHeader(bad, 0)).toMatchObject({ kind: 'error', code });
    }
  });

  it('may declare fewer records than offsets, but not more', () => {
    const withCount = (count: number): Buffer => {
      const changed = Buffer.from(batch);
      changed.writeInt32BE(count, layout.recordCount);
      return changed;
    };
    expect(readBatchHeader(withCount(3), 0).kind).toBe('batch');
    expect(readBatchHeader(withCount(0), 0).kind).toBe('batch');
    expect(readBatchHeader(withCount(records.length + 1), 0).kind).toBe('error');
    expect(readBatchHeader(withCount(-1), 0).kind).toBe('error');
  });

  it('is rejected if its record count cannot fit in the batch', () => {
    const forged = Buffer.from(batch);
    forged.writeInt32BE(1_000_000, layout.recordCount);
    forged.writeInt32BE(999_999, layout.lastOffsetDelta);
    expect(readBatchHeader(forged, 0)).toMatchObject({ kind: 'error', code: 'CORRUPT_BATCH' });
  });
});

describe('nextBatch', () => {
  const second = encode(records.slice(0, 3));
  const both = Buffer.concat([batch, second]);

  it('iterates over consecutive batches', () => {
    expect(nextBatch(both, 0)).toMatchObject({ kind: 'batch', at: 0 });
    expect(nextBatch(both, batch.length)).toMatchObject({ kind: 'batch', recordCount: 3 });
    expect(nextBatch(both, both.length)).toEqual({ kind: 'end' });
  });

  it('reports an incomplete batch wherever the input is truncated', () => {
    for (let end = batch.length + 1; end < both.length; end++) {
      expect(nextBatch(both.subarray(0, end), batch.length).kind).toBe('torn');
      expect(nextBatch(both, batch.length, end).kind).toBe('torn');
    }
  });

  it('reports a changed byte as corruption, not as an incomplete batch', () => {
    for (const at of [layout.magic, layout.crc, layout.attributes, batch.length - 1]) {
      const damaged = Buffer.from(both);
      damaged.writeUInt8((damaged.readUInt8(at) + 1) & 0xff, at);
      expect(nextBatch(damaged, 0)).toMatchObject({ kind: 'damaged', at: 0 });
    }
  });

  it('reports an impossible batch length as corruption', () => {
    for (const length of [0, 48, -1, 2 ** 31 - 1]) {
      const damaged = Buffer.from(both);
      damaged.writeInt32BE(length, layout.batchLength);
      expect(nextBatch(damaged, 0)).toMatchObject({
        kind: 'damaged',
        error: { code: 'CORRUPT_BATCH' },
      });
    }
  });
});
