import { describe, expect, it } from 'vitest';
import { offset } from '../../../../proto/model/offset.ts';
import { onOperation, slowBy } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const logCount = 24;

async function smallSegments(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000 };
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  await world.create();
  return world;
}

describe('Checkpointer', () => {
  it('leaves idle logs without open files or timers, and startup does not open them', async () => {
    const world = new LogWorld();
    world.limits = { maxIdleHandles: 0, checkpointMs: 50 };
    await world.start();
    const keys = Array.from({ length: 300 }, (_, at) => keyOf(at));
    const logs = await world.run(world.directory.create(keys));
    for (const log of logs) log.append([batch({ baseOffset: 0 })]);
    await world.settle(10_000);
    expect(world.time.isIdle).toBe(true);
    await world.stop();

    const opens = world.disk.countOf('open');
    const stats = world.disk.countOf('stat');
    await world.start();
    expect(world.disk.countOf('open') - opens).toBeLessThan(10);
    expect(world.disk.countOf('stat') - stats).toBeLessThan(10);
    expect([...world.directory.keys()]).toHaveLength(300);
    expect(world.log(299).logEndOffset).toBe(1);
    await world.settle(10_000);
    expect(world.time.isIdle).toBe(true);
  });

  it('keeps tracking a log whose high watermark advances while it is being unloaded', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, flush: 'os' };
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 2, 100);
    await world.run(world.directory.checkpoint());
    world.disk.faults.add(onOperation('sync'), slowBy(500));
    const unloading = world.directory.checkpoint();
    await world.settle(100);
    log.setHighWatermark(offset(1));
    await world.run(unloading);
    log.setHighWatermark(offset(2));
    await world.settle(60_000);
    await world.crash();
    expect(world.log().highWatermark).toBe(2);
  });

  it('unloads a log that was loaded only for a lookup', async () => {
    const world = await smallSegments();
    const log = world.log();
    await world.appendSingly(log, 3, 200);
    await world.settle(5_000);
    const lookups = [
      () => log.findTimestamp(0),
      () => log.bytesBetween(offset(0), offset(3)),
      () => log.retention.apply(),
    ];
    for (const lookup of lookups) {
      const before = world.disk.countOf('list');
      await world.run<unknown>(lookup());
      // Listing the folder shows that the log had been unloaded.
      expect(world.disk.countOf('list')).toBeGreaterThan(before);
      await world.settle(5_000);
    }
  });

  it('runs only two flushes at a time, leaving threads for reads and writes', async () => {
    const flushMs = 200;
    const ends: number[] = [];
    let maxConcurrent = 0;
    const world = new LogWorld();
    world.config = { ...world.config, flush: 'os' };
    world.limits = { checkpointMs: 1000 };
    await world.start();
    for (let partition = 0; partition < logCount; partition++) await world.create(partition);
    for (let partition = 0; partition < logCount; partition++)
      world.log(partition).append([batch({ baseOffset: 0, payload: 100 })]);
    await world.settle();
    world.disk.latency = ({ kind, path }) => {
      if (kind !== 'sync' || !path.endsWith('.log')) return 0;
      const nowMs = world.clock.now();
      ends.push(nowMs + flushMs);
      maxConcurrent = Math.max(maxConcurrent, ends.filter((endMs) => endMs > nowMs).length);
      return flushMs;
    };
    await world.settle(10_000);
    expect(ends.length).toBeGreaterThanOrEqual(logCount);
    expect(maxConcurrent).toBe(2);
  });
});
