import { describe, expect, it } from 'vitest';
import { BatchCodec } from '../../../../broker/storage/cleaner/batch-codec.ts';
import { BatchFilter } from '../../../../broker/storage/cleaner/batch-filter.ts';
import {
  buildOffsetMap,
  createOffsetMap,
} from '../../../../broker/storage/cleaner/offset-map-builder.ts';
import { scanThrottled } from '../../../../broker/storage/cleaner/throttled-scan.ts';
import { BatchInspector } from '../../../../broker/storage/compression/batch-inspector.ts';
import {
  compressRecords,
  inspectBatch,
} from '../../../../broker/storage/compression/inspection.ts';
import { noAborts } from '../../../../broker/storage/core/transaction-index.ts';
import { writeAll } from '../../../../broker/storage/disk/file-system.ts';
import { HandlePool } from '../../../../broker/storage/segment/handle-pool.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { nodeClock as clock } from '../../../../proto/runtime/node/node-clock.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { MemoryDisk } from '../../../../tools/testing/virtual/memory-disk.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

/** Compacts one gzip batch, and returns the offsets that remain. `onJob` sees the worker's jobs. */
async function compact(keys: readonly string[], value: string, onJob?: (job: string) => void) {
  const inspector = new BatchInspector(clock, {
    async inspect(job) {
      onJob?.('decompress');
      return inspectBatch(job);
    },
    async compress(job) {
      onJob?.('compress');
      return compressRecords(job);
    },
    cancelAll() {},
  });
  const batch = keyedBatch(
    { baseOffset: 0, seal: { codec: gzipCodec } },
    keys.map((key) => ({ key, value })),
  );
  const handles = new HandlePool(new MemoryDisk().mount(), 10);
  await writeAll((await handles.lease('/0.log', 'create')).handle, [batch], 0);
  const segment = { path: '/0.log', bytes: batch.length, baseOffset: 0, endOffset: keys.length };
  const options = { handles, clock, throttle: new TokenBucket(clock, 1e9) };
  const map = createOffsetMap({ maxBytes: 1e6, maxKeys: keys.length });
  const shared = { codec: new BatchCodec(inspector, 'log'), aborted: noAborts };
  await buildOffsetMap(map, { ...shared, segments: [segment], from: 0 }, options);
  const times = { nowMs: 0, dropTombstonesBelow: 0, deleteRetentionMs: 0 };
  const pass = {
    ...shared,
    ...times,
    map,
    mapEnd: keys.length,
    remembered: new Set<number>(),
    stuckAt: -1,
  };
  const emitted: Buffer[] = [];
  const filter = new BatchFilter(pass, ({ bytes }) => emitted.push(bytes));
  await scanThrottled(segment, options, function* (scanned) {
    yield* filter.take(scanned);
    return 'continue' as const;
  });
  return decodeBatches(Buffer.concat(emitted)).flatMap(({ records }) =>
    records.map(({ offset }) => offset),
  );
}

describe('compaction of compressed batches', () => {
  it.each([
    { valueBytes: 100, expected: [] },
    { valueBytes: 300_000, expected: ['decompress', 'decompress', 'compress'] },
  ])(
    'gives the worker $expected for values of $valueBytes bytes',
    async ({ valueBytes, expected }) => {
      const jobs: string[] = [];
      expect(
        await compact(['a', 'b', 'b'], 'v'.repeat(valueBytes), (job) => jobs.push(job)),
      ).toEqual([0, 2]);
      expect(jobs).toEqual(expected);
    },
  );

  it('fails the pass if the worker fails, instead of skipping the batch', async () => {
    const crash = (): void => {
      throw new Error('out of memory');
    };
    await expect(compact(['a', 'a'], 'v'.repeat(300_000), crash)).rejects.toThrow('out of memory');
  });

  it('tells apart long keys that differ only in their last byte', async () => {
    const keys = ['a', 'b', 'b'].map((last) => last.padStart(1_100_000, 'k'));
    expect(await compact(keys, 'v')).toEqual([0, 2]);
  });
});
