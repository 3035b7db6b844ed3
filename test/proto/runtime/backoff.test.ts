import { describe, expect, it } from 'vitest';
import { Backoff, backoffDelayMs } from '../../../proto/runtime/backoff.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';

const policy = { minMs: 10, maxMs: 50 };

describe('Backoff', () => {
  it('doubles the delay up to the maximum, and starts over after a reset', () => {
    const backoff = new Backoff(policy);
    expect(Array.from({ length: 5 }, () => backoff.nextDelayMs())).toEqual([10, 20, 40, 50, 50]);
    backoff.reset();
    expect(backoff.nextDelayMs()).toBe(10);
  });

  it.each([
    ['full', 10],
    ['equal', 20],
  ] as const)('draws %s jitter between %i ms and the ceiling', (jitter, minMs) => {
    const random = new SeededRandom(1);
    const delays = Array.from({ length: 500 }, () =>
      backoffDelayMs(random, 3, { ...policy, jitter }),
    );
    expect([Math.min(...delays), Math.max(...delays)]).toEqual([minMs, 40]);
  });
});
