import { describe, expect, it } from 'vitest';
import { batchPerTick } from '../../../proto/runtime/tick.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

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
