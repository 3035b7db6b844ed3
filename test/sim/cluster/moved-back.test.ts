/** A broker that hears late that its replica was moved away, and back again. */
import { expect, it } from 'vitest';
import { moveAwayAndBack, movedRecordCount } from '../scenarios/replicated-topic.ts';

it('is not in sync with the log that it is about to delete, and does not lead with nothing', async () => {
  expect(await moveAwayAndBack()).toEqual({
    ends: [movedRecordCount, movedRecordCount],
    isWhole: true,
  });
});
