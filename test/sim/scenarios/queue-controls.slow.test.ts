import { it } from 'vitest';
import {
  expectCancelHolds,
  expectPauseHolds,
  expectRateHolds,
  expectRedriveRunsOnce,
} from './queue-controls.ts';

it('a paused queue delivers nothing, even after a failover', expectPauseHolds);
it("a queue's rate holds across partitions and changes of leader", expectRateHolds);
it('a cancelled job keeps key order and survives a power loss', expectCancelHolds);
it('a dead job is redriven once, and only in its own queue', expectRedriveRunsOnce);
