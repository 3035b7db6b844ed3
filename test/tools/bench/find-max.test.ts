import { describe, expect, it } from 'vitest';
import { concludeSearch, findMax } from '../../../tools/bench/find-max.ts';
import type { Figures } from '../../../tools/bench/result.ts';
import { resultOf, rowOf } from './results.ts';

/** Searches for a p99 of 20 ms, and returns the conclusion. */
async function search(measure: (rate: number) => Figures): Promise<string | undefined> {
  const samples = await findMax({ maxP99Ms: 20, durationMs: 1_000 }, ({ rate }) =>
    Promise.resolve({ offered_per_s: rate, records: rate, seconds: 1, ...measure(rate) }),
  );
  return concludeSearch(resultOf(rowOf({}, ...samples)))[0];
}

describe('the search for the highest rate', () => {
  it('ends just below the rate at which the latency passes the limit', async () => {
    expect(await search((rate) => ({ ack_p99_ms: rate / 500 }))).toBe(
      'With acks=all, the highest rate that meets a p99 of 20 ms is 9,510 records/s.',
    );
  });

  it('goes on after a single stall', async () => {
    const stalls = new Set([500]);
    const measure = (rate: number) => ({ ack_p99_ms: stalls.delete(rate) ? 90 : rate / 500 });
    expect(await search(measure)).toContain('is 9,510 records/s');
  });

  it('does not count a rate that was not reached', async () => {
    const measure = (rate: number) => ({ ack_p99_ms: 1, seconds: rate > 1_000 ? 2 : 1 });
    expect(await search(measure)).toContain('is 1,000 records/s');
  });

  it('says so if even the lowest rate is too slow', async () => {
    expect(await search(() => ({ ack_p99_ms: 61 }))).toContain(
      'even 250 records/s misses a p99 of 20 ms, at 61 ms',
    );
  });

  it('takes samples that are long enough for a backlog to pass a loose limit', async () => {
    const capacity = 69_000;
    const samples = await findMax({ maxP99Ms: 1_000, durationMs: 1_000 }, ({ rate, durationMs }) =>
      Promise.resolve({ offered_per_s: rate, ack_p99_ms: (rate / capacity - 1) * durationMs }),
    );
    const best = samples.findLast((sample) => sample['meets_limit'] === 1);
    expect(best?.['offered_per_s']).toBeLessThan(1.1 * capacity);
  });
});
