import { describe, expect, it } from 'vitest';
import {
  chooseScale,
  niceCeiling,
  scalePosition,
} from '../../../../../tools/console/web/core/offset-scale.ts';
import { uncommittedCount } from '../../../../../tools/console/web/core/partition-health.ts';
import { buildState, message, row, snapshot } from './feed-fixtures.ts';

/** Node 3 is out of sync, and has no log yet. */
const withoutThird = { ...snapshot, replicas: snapshot.replicas.slice(0, 2) };

describe('web console offset axis', () => {
  it('spans the slowest in-sync replica and the log end', () => {
    const [view] = buildState(
      withoutThird,
      message({ partitions: [{ ...row, isr: [1, 2] }] }),
    ).ordered;
    if (view === undefined) throw new Error('expected a partition');
    const scale = chooseScale(view, undefined);
    expect(scale).toEqual({ from: 50, to: 100 });
    expect(scalePosition(scale, 10)).toBe(0);
    expect(scalePosition(scale, 80)).toBeCloseTo(0.6);
  });

  it.each([
    [100, { from: 0, to: 200 }],
    [1_000, { from: 980, to: 1_000 }],
  ])('with the log end at %d, includes a replica at 10 only if that is near', (end, expected) => {
    const replicas = [1, 2].map((node) => [1, 0, node, 0, end, end, end, -1] as const);
    const update = message({ partitions: [{ ...row, isr: [1, 2] }], replicas });
    const [view] = buildState(snapshot, update).ordered;
    expect(view && chooseScale(view, undefined)).toEqual(expected);
  });

  it('ignores a former replica of a leaderless partition', () => {
    const moved = { ...row, leader: null, replicas: [2, 4], isr: [2, 4] };
    const [view] = buildState(snapshot, message({ partitions: [moved] })).ordered;
    if (view === undefined) throw new Error('expected a partition');
    expect(chooseScale(view, undefined)).toEqual({ from: 70, to: 90 });
    expect(uncommittedCount(view)).toBe(10);
  });

  it('keeps its range while all replica offsets still fit', () => {
    const [view] = buildState(
      withoutThird,
      message({ partitions: [{ ...row, isr: [1, 2] }] }),
    ).ordered;
    if (view === undefined) throw new Error('expected a partition');
    expect(chooseScale(view, 200).to).toBe(200);
    expect(chooseScale(view, 20).to - chooseScale(view, 20).from).toBe(50);
    expect([3, 20, 21, 1_000, 1_001].map(niceCeiling)).toEqual([5, 20, 50, 1_000, 2_000]);
  });
});
