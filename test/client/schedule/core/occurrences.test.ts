import { describe, expect, it } from 'vitest';
import { planDue, resume } from '../../../../client/schedule/core/occurrences.ts';

const every = (ms: number) => (afterMs: number) => (Math.floor(afterMs / ms) + 1) * ms;
const stored = { afterMs: 10_000, nextMs: 20_000 };

describe('planDue', () => {
  it.each([
    [19_999, 0, []],
    [20_001, 0, [20_000]],
    [45_000, Infinity, [20_000, 30_000, 40_000]],
    [45_000, 15_000, [30_000, 40_000]],
    [45_000, 0, [40_000]],
    [1e12 + 9_999, 1_000, [1e12]],
  ])('at %d with catchUpMs %d chooses %j', (nowMs, catchUpMs, occurrences) => {
    expect(planDue(stored, every(10_000), { nowMs, catchUpMs }).occurrences).toEqual(occurrences);
  });

  it('leaves the rest of a long backlog for the next plan', () => {
    const { position } = planDue(stored, every(10_000), { nowMs: 1e12, catchUpMs: Infinity });
    expect(position).toEqual({ afterMs: 1_010_000, nextMs: 1_020_000 });
  });
});

describe('resume', () => {
  it.each([
    ['starts a new schedule now', undefined, 15_500, 16_000],
    ['does not apply a changed expression to the past', stored, 15_500, 16_000],
    ['applies it from the first missed occurrence', stored, 25_500, 20_000],
    ['repeats nothing if the clock is behind', stored, 5_000, 11_000],
  ])('%s', (_, position, nowMs, nextMs) => {
    expect(resume(position, every(1_000), nowMs).nextMs).toBe(nextMs);
  });
});
