/** Logs at `flush=os` reach the disk as they are written, and not seconds of writes at once. */
import { describe, expect, test } from 'vitest';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

const batchBytes = 1024 * 1024;

/** Appends a batch every so many milliseconds; resolves to how often the file was flushed. */
async function flushesOf(batches: number, everyMs: number): Promise<number> {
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

describe('flushes behind the writes', () => {
  test('follow a log that the disk can keep up with', async () => {
    expect(await flushesOf(40, 20)).toBeGreaterThanOrEqual(10);
  });

  test('leave one that writes more to its checkpoints', async () => {
    expect(await flushesOf(200, 1)).toBeLessThanOrEqual(8);
  });

  test('are not made for little', async () => {
    expect(await flushesOf(1, 20)).toBe(0);
  });
});
