import { describe, expect, it } from 'vitest';
import { runSeeds } from '../runner/seed-pool.ts';
import { simulateQuorum } from './simulate.ts';

it('quorum simulation keeps all invariants and converges for seeds 1 to 30', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const reached = await runSeeds(1, 30, { of: 'quorum', workers: 1 });
  expect(reached.get('elected')).toBeGreaterThan(30);
});

describe('quorum simulation replay', { tags: 'slow' }, () => {
  it('produces the same trace for the same seed', async () => {
    for (const seed of [3, 14, 159, 265]) {
      const first = await simulateQuorum(seed);
      const second = await simulateQuorum(seed);
      expect(second.traceHash).toBe(first.traceHash);
      expect(second.events).toBe(first.events);
      expect(second.tail).toEqual(first.tail);
    }
  }, 60_000);

  it('produces different traces for different seeds', async () => {
    expect((await simulateQuorum(1)).traceHash).not.toBe((await simulateQuorum(2)).traceHash);
  });
});
