import { it } from 'vitest';
import {
  expectCancelHolds,
  expectPauseHolds,
  expectRateHolds,
  expectRedriveRunsOnce,
} from './queue-controls.ts';

it('a paused queue delivers nothing, even after a failover', { tags: 'slow' }, expectPauseHolds);
it(
  "a queue's rate holds across partitions and changes of leader",
  { tags: 'slow' },
  expectRateHolds,
);
it(
  'a cancelled job keeps key order and survives a power loss',
  { tags: 'slow' },
  expectCancelHolds,
);
it(
  'a dead job is redriven once, and only in its own queue',
  { tags: 'slow' },
  expectRedriveRunsOnce,
);
