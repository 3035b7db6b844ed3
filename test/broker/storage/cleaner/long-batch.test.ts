/** One batch may hold millions of records: compaction leaves the event loop to others inside it. */
import { expect, test } from 'vitest';
import { BatchFilter } from '../../../../broker/storage/cleaner/batch-filter.ts';
import { buildOffsetMap } from '../../../../broker/storage/cleaner/offset-map-builder.ts';
import { scanThrottled } from '../../../../broker/storage/cleaner/throttled-scan.ts';
import { OffsetMap } from '../../../../broker/storage/core/offset-map.ts';
import { HandlePool } from '../../../../broker/storage/segment/handle-pool.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { writeAll } from '../../../../proto/runtime/file-system.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { MemoryDisk } from '../../../support/runtime/memory-disk.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

/** Of 3,000 keys the first 500 come again, as marks: the batch is written anew, with a horizon. */
const records = Array.from({ length: 3_500 }, (_, at) => ({
  key: `k${at % 3_000}`,
  value: at < 3_000 ? 'v' : null,
}));

/** A segment of that batch, on a machine so slow that each look at the clock finds a step over. */
async function slowly(onPause: (throttle: TokenBucket) => void) {
  const handles = new HandlePool(new MemoryDisk().mount(), 10);
  const batch = keyedBatch({ baseOffset: 0 }, records);
  await writeAll((await handles.lease('/0.log', 'create')).handle, [batch], 0);
  let looks = 0;
  const clock: Clock = {
    ...nodeClock,
    now: () => 100 * looks++,
    after(ms, callback) {
      return nodeClock.after(ms, () => {
        onPause(throttle);
        callback();
      });
    },
  };
  const throttle = new TokenBucket(clock, 1e9);
  const segment = { path: '/0.log', bytes: batch.length, baseOffset: 0, endOffset: 3_500 };
  const options = { handles, clock, throttle, loadCodecs: true };
  const map = new OffsetMap(1e6);
  const built = await buildOffsetMap(map, { segments: [segment], from: 0 }, options);
  return { segment, options, map, built };
}

test('one batch of many records is read, judged and written anew in several steps each', async () => {
  let pauses = 0;
  const { segment, options, map, built } = await slowly(() => pauses++);
  expect([built, pauses]).toEqual([{ kind: 'built', mapEnd: 3_500 }, 3]);
  const times = { nowMs: 5, dropTombstonesBelow: 0, deleteRetentionMs: 1_000 };
  const pass = { ...times, map, mapEnd: 3_500, remembered: new Set<number>(), stuckAt: -1 };
  const emitted: Buffer[] = [];
  const filter = new BatchFilter(pass, ({ bytes }) => emitted.push(bytes));
  const end = await scanThrottled(segment, options, function* (batch) {
    yield* filter.take(batch);
    return 'continue' as const;
  });
  expect([end.kind, pauses]).toEqual(['whole', 9]);
  expect(decodeBatches(Buffer.concat(emitted)).flatMap((batch) => batch.records)).toEqual(
    records.map((record, offset) => ({ ...record, offset, timestamp: 1 })).slice(500),
  );
});

test('a map that is stopped inside a batch is not taken for built', async () => {
  const { built, map } = await slowly((throttle) => throttle.close());
  expect(built).toEqual({ kind: 'stopped' });
  expect(map.size).toBeLessThan(3_000);
});
