import { createHistogram } from 'node:perf_hooks';
import { expect, it } from 'vitest';
import { delayP99Ms } from '../../../../broker/observability/metrics/loop-delay.ts';

/** So many looks on time, and these other gaps. */
function gapsOf(onTime: number, ...othersMs: number[]) {
  const gaps = createHistogram();
  for (const ms of [...Array<number>(onTime).fill(100), ...othersMs]) gaps.record(ms * 1e6);
  return gaps;
}

it('a loop that stood still for a third of the time between two scrapes is told as late', () => {
  expect(delayP99Ms(gapsOf(98, 5_100), 15_000)).toBeCloseTo(4_850, -1);
});

it('so is one whose stall the scrape has waited for, which no look has seen', () => {
  expect(delayP99Ms(gapsOf(98), 15_000)).toBeCloseTo(4_850, -1);
  expect(delayP99Ms(gapsOf(0), 5_000)).toBe(4_750);
});

it('a loop that is on time, or was late for less than a hundredth of the time, is not', () => {
  expect(delayP99Ms(gapsOf(0), 150)).toBe(0);
  expect(delayP99Ms(gapsOf(148), 15_000)).toBeCloseTo(0, 0);
  expect(delayP99Ms(gapsOf(593, 600), 60_000)).toBeCloseTo(0, 0);
});

it('a loop that is always a little late is told by that much', () => {
  expect(delayP99Ms(gapsOf(0, ...Array<number>(99).fill(150)), 15_000)).toBeCloseTo(50, 0);
});
