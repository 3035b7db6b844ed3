import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { OffsetTracker } from '../../../../client/consumer/core/offset-tracker.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';

describe('the committable offset of a consumer', () => {
  it('never advances past an unhandled record, in any completion order', async () => {
    const order = fc
      .uniqueArray(fc.nat(60), { minLength: 1 })
      .chain((offsets) =>
        fc.tuple(fc.constant(offsets.toSorted((a, b) => a - b)), fc.shuffledSubarray(offsets)),
      );
    await fc.assert(
      fc.property(order, ([offsets, handled]) => {
        const tracker = new OffsetTracker();
        for (const at of offsets) tracker.begin(offset(at), leaderEpoch(1), 0);
        const done = new Set<number>();
        for (const at of handled) {
          tracker.finish(offset(at));
          done.add(at);
          const open = offsets.filter((value) => !done.has(value));
          const upTo = tracker.handled?.offset ?? 0;
          expect(open.every((value) => value >= upTo)).toBe(true);
          const before = offsets.filter((value) => value < (open[0] ?? Number.POSITIVE_INFINITY));
          expect(upTo).toBe(before.length === 0 ? 0 : (before.at(-1) ?? 0) + 1);
          expect(tracker.inFlight).toBe(open.length);
        }
      }),
    );
  });

  it('never advances past a record whose handling was abandoned', () => {
    const tracker = new OffsetTracker();
    for (const at of [0, 1, 2]) tracker.begin(offset(at), leaderEpoch(1), at);
    tracker.finish(offset(0));
    tracker.abandon(offset(1));
    tracker.finish(offset(2));
    tracker.finish(offset(1));
    expect(tracker.handled).toEqual({ offset: 1, leaderEpoch: 1 });
    expect(tracker.inFlight).toBe(0);
    expect(tracker.oldestBeganMs).toBeUndefined();
  });
});
