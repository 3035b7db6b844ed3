import { describe, expect, it } from 'vitest';
import {
  chooseScale,
  niceCeiling,
  scalePosition,
} from '../../../../client/console/core/offset-scale.ts';
import { uncommittedCount } from '../../../../client/console/core/partition-health.ts';
import { buildState, message, row, snapshot } from './feed-fixtures.ts';

describe('web console offset axis', () => {
  it('spans the slowest in-sync replica and the log end', () => {
    const [view] = buildState(snapshot, message({ partitions: [{ ...row, isr: [1, 2] }] })).ordered;
    if (view === undefined) throw new Error('expected a partition');
    const scale = chooseScale(view, undefined);
    expect(scale).toEqual({ from: 50, to: 100 });
    expect(scalePosition(scale, 10)).toBe(0);
    expect(scalePosition(scale, 80)).toBeCloseTo(0.6);
  });

  it('ignores a former replica of a leaderless partition', () => {
    const moved = { ...row, leader: null, replicas: [2, 4], isr: [2, 4] };
    const [view] = buildState(snapshot, message({ partitions: [moved] })).ordered;
    if (view === undefined) throw new Error('expected a partition');
    expect(chooseScale(view, undefined)).toEqual({ from: 70, to: 90 });
    expect(uncommittedCount(view)).toBe(10);
  });

  it('keeps its range while all replica offsets still fit', () => {
    const [view] = buildState(snapshot, message({ partitions: [{ ...row, isr: [1, 2] }] })).ordered;
    if (view === undefined) throw new Error('expected a partition');
    expect(chooseScale(view, 200).to).toBe(200);
    expect(chooseScale(view, 20).to - chooseScale(view, 20).from).toBe(50);
    expect([3, 20, 21, 1_000, 1_001].map(niceCeiling)).toEqual([5, 20, 50, 1_000, 2_000]);
  });
});
