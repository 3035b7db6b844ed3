import { describe, expect, it } from 'vitest';
import { runOpenLoop, sharedNow } from '../../../tools/lib/open-loop.ts';

describe('runOpenLoop', () => {
  it('times records that it sends late from when they were due', async () => {
    const startMs = sharedNow() - 60_000;
    const sent: number[] = [];
    let checks = 0;
    await runOpenLoop({
      count: 2_500,
      recordsPerSecond: 100,
      startMs,
      signal: new AbortController().signal,
      isBacklogged: () => ++checks % 2 === 1,
      send(dueTimes) {
        expect(checks % 2).toBe(0);
        sent.push(...dueTimes.map((dueMs) => Math.round(dueMs - startMs)));
      },
    });
    expect(sent).toEqual(Array.from({ length: 2_500 }, (_, index) => 10 * index + 2));
  });

  it('sends no record before it is due, and none after the signal', async () => {
    const stop = new AbortController();
    const startMs = sharedNow() + 5;
    let count = 0;
    await runOpenLoop({
      count: Number.POSITIVE_INFINITY,
      recordsPerSecond: 500,
      startMs,
      signal: stop.signal,
      send(dueTimes) {
        expect(stop.signal.aborted).toBe(false);
        count += dueTimes.length;
        expect(sharedNow()).toBeGreaterThanOrEqual(startMs + 2 * (count - 1));
        if (count >= 5) stop.abort();
      },
    });
    expect(count).toBeGreaterThanOrEqual(5);
  });
});
