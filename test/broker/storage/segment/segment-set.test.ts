import { describe, expect, it } from 'vitest';
import { SparseIndex } from '../../../../broker/storage/core/sparse-index.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { liveCount } from '../../../support/live-heap.ts';
import { onOperation } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { LogWorld } from '../log-world.ts';

const segmentCount = 300;

/** Two offsets per segment. No checkpoint runs, so the log stays loaded. */
async function longLog(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { tailCacheBytes: 0, checkpointMs: 1_000_000 };
  world.config = { ...defaultLogConfig, segmentBytes: 100 };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < segmentCount; at++) {
    log.append([batch({ baseOffset: 2 * at, count: 2 })]);
    await world.settle();
  }
  return world;
}

describe('a log with many segments', () => {
  it('keeps few indexes in memory and reloads the others without scanning', {
    tags: 'slow',
  }, async () => {
    // Test files share a process, so earlier ones may have left indexes behind.
    const indexesBefore = liveCount(SparseIndex);
    const world = await longLog();
    const reads = world.disk.countOf('read');
    for (let at = 0; at < segmentCount; at++) {
      const request = { from: offset(2 * at + 1), upTo: world.log().logEndOffset, maxBytes: 1 };
      const found = await world.run(Promise.resolve(world.log().read(request)));
      expect(found.endOffset).toBe(2 * at + 2);
    }
    expect(world.disk.countOf('read') - reads).toBeLessThanOrEqual(segmentCount);
    expect(liveCount(SparseIndex) - indexesBefore).toBeLessThan(100);
  });

  it('stats its files concurrently when it loads', async () => {
    const world = await longLog();
    await world.stop();
    await world.start();
    // Simulate a busy event loop, where each result waits for a tick.
    const tickMs = 2;
    world.disk.faults.add(onOperation('stat'), { kind: 'slow', ms: tickMs });
    world.log().append([batch({ baseOffset: 2 * segmentCount })]);
    await world.settle((segmentCount * tickMs) / 2);
    expect(world.log().storedEnd).toBe(2 * segmentCount + 1);
  });
});
