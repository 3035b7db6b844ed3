import { describe, expect, it } from 'vitest';
import { RateLimiter } from '../../../../broker/queue/core/rate-limiter.ts';

const wallMs = 1_800_000_012_345;

function useAll(limiter: RateLimiter, nowMs: number): number {
  let count = 0;
  for (; limiter.available(nowMs) > 0; count++) limiter.use(nowMs);
  return count;
}

describe('RateLimiter', () => {
  it.each([
    [1, 12],
    [7, 3],
    [100, 1],
    [5_000, 32],
  ])(
    'allows %i a second over %i partitions, and a tenth more after an idle time',
    (limit, partitions) => {
      // Each leader's monotonic clock has its own origin.
      const limiters = Array.from(
        { length: partitions },
        (_, place) =>
          new RateLimiter({ limit, intervalMs: 1_000, partitions, place }, place * 777, wallMs),
      );
      const deliver = (nowMs: number) =>
        limiters.reduce((sum, limiter, place) => sum + useAll(limiter, nowMs + place * 777), 0);
      expect(deliver(0)).toBe(0);
      expect(deliver(60_000.1)).toBe(Math.ceil(limit / 10));
      let total = 0;
      for (let step = 1; step <= 20; step++) total += deliver(60_000.1 + 50 * step);
      expect(total).toBe(limit);
    },
  );

  it('does not make a slow queue wait longer because its leader changed', () => {
    const share = { limit: 1, intervalMs: 3_600_000, partitions: 1, place: 0 };
    const dueMs = new RateLimiter(share, 0, wallMs).nextTurnMs(0);
    expect(new RateLimiter(share, 0, wallMs + dueMs - 5).nextTurnMs(0)).toBe(5);
  });
});
