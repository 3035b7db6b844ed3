import { describe, expect, it } from 'vitest';
import { batch } from '../batches.ts';
import { LogWorld } from '../log-world.ts';

const batchBytes = 1024 * 1024;

/** Appends batches at a fixed interval and returns the number of segment flushes. */
async function countFlushes(batches: number, everyMs: number): Promise<number> {
  const world = new LogWorld();
  world.config = { ...world.config, flush: 'os' };
  world.limits = { checkpointMs: 60_000 };
  await world.start();
  const log = await world.create();
  let flushes = 0;
  world.disk.latency = ({ kind, path }) => {
    if (kind === 'sync' && path.endsWith('.log')) flushes++;
    return kind === 'sync' ? 5 : 0;
  };
  for (let at = 0; at < batches; at++) {
    log.append([batch({ baseOffset: at, payload: batchBytes })]);
    await world.settle(everyMs);
  }
  await world.settle(1_000);
  return flushes;
}

describe('BackgroundFlusher', () => {
  it('flushes a flush=os log regularly at a moderate write rate', { tags: 'slow' }, async () => {
    expect(await countFlushes(40, 20)).toBeGreaterThanOrEqual(10);
  });

  it('leaves flushing to checkpoints at a high write rate', { tags: 'slow' }, async () => {
    expect(await countFlushes(200, 1)).toBeLessThanOrEqual(8);
  });

  it('does not flush small amounts', async () => {
    expect(await countFlushes(1, 20)).toBe(0);
  });
});
