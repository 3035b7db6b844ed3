import { describe, expect, it } from 'vitest';
import { batchPerTick, inSlices, TimeSlice } from '../../../proto/runtime/time-slicing.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';

describe('TimeSlice', () => {
  it('expires at its item or byte limit and stays expired until reset', () => {
    const slice = new TimeSlice(new VirtualTime().clock, { maxItems: 2, maxBytes: 100 });
    slice.spend(1, 40);
    expect([slice.isExhausted, slice.remainingItems, slice.remainingBytes]).toEqual([false, 1, 60]);
    slice.spend(1);
    expect(slice.isExhausted).toBe(true);
    slice.reset();
    expect(slice.isExhausted).toBe(false);
    slice.spend(1, 100);
    expect(slice.isExhausted).toBe(true);
  });

  it('expires at its time limit and stays expired until it yields to the event loop', async () => {
    const time = new VirtualTime();
    const slice = new TimeSlice(time.clock, { maxMs: 5 });
    await time.advance(5);
    expect(slice.isExhausted).toBe(true);
    await time.complete(slice.yield(), 1);
    expect(slice.isExhausted).toBe(false);
  });
});

describe('inSlices', () => {
  it('yields to the event loop between slices', async () => {
    const time = new VirtualTime();
    const ticks: number[] = [];
    const iterate = async (): Promise<void> => {
      for await (const _ of inSlices('abcde', time.clock, { maxItems: 2 }))
        ticks.push(time.executedCount);
    };
    await time.complete(iterate(), 1);
    expect(ticks).toEqual([0, 0, 1, 1, 2]);
  });
});

describe('batchPerTick', () => {
  it('handles the items of each tick in one deferred callback', async () => {
    const time = new VirtualTime();
    const handled: string[] = [];
    const add = batchPerTick(time.clock, (item: string) =>
      handled.push(`${item}${time.executedCount}`),
    );
    for (const items of ['ab', 'c']) {
      for (const item of items) add(item);
      await time.runUntilIdle();
    }
    expect(handled).toEqual(['a1', 'b1', 'c2']);
  });
});
