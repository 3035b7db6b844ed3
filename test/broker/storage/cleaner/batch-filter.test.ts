import { describe, expect, it } from 'vitest';
import { BatchCodec } from '../../../../broker/storage/cleaner/batch-codec.ts';
import { BatchFilter } from '../../../../broker/storage/cleaner/batch-filter.ts';
import { createOffsetMap } from '../../../../broker/storage/cleaner/offset-map-builder.ts';
import { BatchInspector } from '../../../../broker/storage/compression/batch-inspector.ts';
import { noAborts } from '../../../../broker/storage/core/transaction-index.ts';
import { readBatchHeader } from '../../../../proto/records/batch-header.ts';
import { layout } from '../../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

const nowMs = Date.UTC(2026, 0, 1);
const codec = new BatchCodec(new BatchInspector(nodeClock), 'log');
const maxSafe = Number.MAX_SAFE_INTEGER;

/** Filters one batch with an empty offset map. */
function filterBatch(chunk: Buffer, deleteRetentionMs: number) {
  const header = readBatchHeader(chunk, 0);
  if (header.kind !== 'batch') throw new Error('no batch');
  const times = { nowMs, dropTombstonesBelow: 0, deleteRetentionMs };
  const keys = {
    codec,
    map: createOffsetMap({ maxBytes: 1e3, maxKeys: 0 }),
    mapEnd: header.lastOffset + 1,
  };
  const pass = { ...times, ...keys, remembered: new Set<number>(), aborted: noAborts, stuckAt: -1 };
  const emitted: Buffer[] = [];
  const filter = new BatchFilter(pass, ({ bytes }) => emitted.push(bytes));
  expect(filter.take({ header, chunk }).next().done).toBe(true);
  const records = decodeBatches(Buffer.concat(emitted)).flatMap((batch) => batch.records);
  return { records, horizonMs: filter.nextHorizonMs };
}

describe('BatchFilter delete horizon', () => {
  it('remains a valid timestamp with the largest possible delete retention', () => {
    const tombstone = { key: 'gone', value: null, timestamp: nowMs };
    const { records, horizonMs } = filterBatch(keyedBatch({ baseOffset: 0 }, [tombstone]), maxSafe);
    expect(records).toEqual([{ ...tombstone, offset: 0 }]);
    expect(horizonMs).toBeGreaterThan(Date.UTC(100_000, 0, 1));
  });

  it("is not set when a record's timestamp delta would overflow", () => {
    const batch = keyedBatch({ baseOffset: 0 }, [
      { key: 'gone', value: null, timestamp: maxSafe },
      { key: 'old', value: 'v', timestamp: 0 },
    ]);
    // The same deltas, counted from 0.
    batch.fill(0, layout.baseTimestamp, layout.producerId);
    batch.writeUInt32BE(crc32c(batch.subarray(layout.attributes)), layout.crc);
    const { records } = filterBatch(batch, 1_000);
    expect(records.map(({ timestamp }) => timestamp)).toEqual([0, -maxSafe]);
  });
});
