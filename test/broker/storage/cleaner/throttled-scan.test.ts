import { describe, expect, it } from 'vitest';
import { BatchCodec } from '../../../../broker/storage/cleaner/batch-codec.ts';
import { BatchFilter } from '../../../../broker/storage/cleaner/batch-filter.ts';
import {
  buildOffsetMap,
  createOffsetMap,
} from '../../../../broker/storage/cleaner/offset-map-builder.ts';
import { scanThrottled } from '../../../../broker/storage/cleaner/throttled-scan.ts';
import { BatchInspector } from '../../../../broker/storage/compression/batch-inspector.ts';
import { noAborts } from '../../../../broker/storage/core/transaction-index.ts';
import { writeAll } from '../../../../broker/storage/disk/file-system.ts';
import { HandlePool } from '../../../../broker/storage/segment/handle-pool.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { MemoryDisk } from '../../../../tools/testing/virtual/memory-disk.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

const codec = new BatchCodec(new BatchInspector(nodeClock), 'log');

/** 3,000 keys, then tombstones for the first 500, so the batch is rewritten with a horizon. */
const records = Array.from({ length: 3_500 }, (_, at) => ({
  key: `k${at % 3_000}`,
  value: at < 3_000 ? 'v' : null,
}));

/** Builds the offset map with a clock on which every chance to yield takes a millisecond. */
async function buildMapSlowly(stopsAfterMs?: number) {
  const handles = new HandlePool(new MemoryDisk().mount(), 10);
  const batch = keyedBatch({ baseOffset: 0 }, records);
  await writeAll((await handles.lease('/0.log', 'create')).handle, [batch], 0);
  const time = new VirtualTime();
  const clock = time.clockFor('node', { preempt: () => 1 });
  const throttle = new TokenBucket(clock, 1e9);
  if (stopsAfterMs !== undefined) clock.after(stopsAfterMs, () => throttle.close());
  const segment = { path: '/0.log', bytes: batch.length, baseOffset: 0, endOffset: 3_500 };
  const options = { handles, clock, throttle };
  const map = createOffsetMap({ maxBytes: 1e6, maxKeys: 3_000 });
  const source = { segments: [segment], from: 0, aborted: noAborts, codec };
  const built = await time.complete(buildOffsetMap(map, source, options), 100);
  return { time, segment, options, map, built };
}

describe('throttled segment scan', () => {
  it('visits each batch once when slow processing is split into time slices', async () => {
    const handles = new HandlePool(new MemoryDisk().mount(), 10);
    const batches = [0, 1, 2, 3, 4].map((baseOffset) =>
      keyedBatch({ baseOffset }, [{ key: 'k', value: 'v' }]),
    );
    await writeAll((await handles.lease('/0.log', 'create')).handle, batches, 0);
    const segment = { path: '/0.log', bytes: Buffer.concat(batches).length, baseOffset: 0 };
    let nowMs = 0;
    const visited: number[] = [];
    const slices: number[][] = [];
    const clock: Clock = { ...nodeClock, now: () => nowMs };
    const options = { handles, clock, throttle: new TokenBucket(clock, 1e9) };
    const end = await scanThrottled(segment, options, ({ header }) => {
      if (visited.length === 0) clock.soon(() => slices.push(visited.splice(0)));
      nowMs += 6;
      visited.push(header.baseOffset);
      return 'continue';
    });
    expect(end.kind).toBe('whole');
    expect([...slices, visited]).toEqual([[0, 1], [2, 3], [4]]);
  });

  it('pauses within a large batch while mapping, filtering and rewriting it', async () => {
    const { time, segment, options, map, built } = await buildMapSlowly();
    // Once before the batch, and after each 1,024 of its records.
    expect([built, time.now()]).toEqual([{ kind: 'built', mapEnd: 3_500 }, 4]);
    const times = { nowMs: 5, dropTombstonesBelow: 0, deleteRetentionMs: 1_000 };
    const pass = {
      ...times,
      codec,
      map,
      mapEnd: 3_500,
      remembered: new Set<number>(),
      aborted: noAborts,
      stuckAt: -1,
    };
    const emitted: Buffer[] = [];
    const filter = new BatchFilter(pass, ({ bytes }) => emitted.push(bytes));
    const scan = scanThrottled(segment, options, function* (batch) {
      yield* filter.take(batch);
      return 'continue' as const;
    });
    const end = await time.complete(scan, 100);
    expect([end.kind, time.now()]).toEqual(['whole', 11]);
    expect(decodeBatches(Buffer.concat(emitted)).flatMap((batch) => batch.records)).toEqual(
      records.map((record, offset) => ({ ...record, offset, timestamp: 1 })).slice(500),
    );
  });

  it('stops building the offset map when cancelled in the middle of a batch', async () => {
    const { built, map } = await buildMapSlowly(1.5);
    expect(built).toEqual({ kind: 'stopped' });
    expect(map.size).toBeGreaterThan(0);
    expect(map.size).toBeLessThan(3_000);
  });
});
