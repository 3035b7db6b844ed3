import { describe, expect, it, vi } from 'vitest';
import { loadLz4 } from '../../../../proto/records/compression/lz4.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { keyOf, LogWorld, readWhole } from '../log-world.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

/** Codecs load from the real disk, so virtual time has to wait for the import. */
async function compact(world: LogWorld): Promise<number> {
  let isOver = false;
  const request = {
    throttle: new TokenBucket(world.clock, 1e9),
    maxMapBytes: 1e6,
    mayDropTombstones: true,
  };
  const running = world.directory.compact(keyOf(0), request).finally(() => {
    isOver = true;
  });
  while (!(await world.time.runUntil(() => isOver, 100))) await vi.dynamicImportSettled();
  return Number((await running)?.kind === 'done');
}

describe('compaction with a missing compression codec', () => {
  it('does not resurrect a deleted key once the codec is installed', async () => {
    const seal = { codec: await loadLz4() };
    vi.doMock('lz4-napi', () => {
      throw new Error('not installed');
    });
    const world = new LogWorld();
    const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 0 };
    world.config = { ...world.config, segmentBytes: 400, retentionMs: -1, compaction };
    await world.start();
    await world.create();
    const put = async (key: string, value: string | null, count = 1): Promise<void> => {
      const log = world.log();
      for (let at = 0; at < count; at++) {
        log.append([keyedBatch({ baseOffset: log.logEndOffset, seal }, [{ key, value }])]);
        await world.settle();
      }
      log.setHighWatermark(log.logEndOffset);
    };
    await put('gone', 'packed '.repeat(50));
    await put('gone', null);
    await put('other', 'v', 10);
    expect([await compact(world), await compact(world)]).toEqual([1, 0]);

    await world.stop();
    vi.doUnmock('lz4-napi');
    await world.start();
    await put('other', 'v', 10);
    await compact(world);
    await compact(world);
    const records = decodeBatches(await readWhole(world, world.log())).flatMap(
      (batch) => batch.records,
    );
    expect(records.filter(({ key }) => key === 'gone')).toEqual([]);
  });
});
