/** Logs with little traffic keep their records no longer than others. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

const minute = 60_000;

test.each([
  { where: 'that are at rest in between', logs: 1, checkpointMs: 5_000, aheadMs: 0 },
  { where: 'that wait in the journal', logs: 30, checkpointMs: 1_000 * minute, aheadMs: 0 },
  { where: 'whose clock was ahead', logs: 1, checkpointMs: 1_000 * minute, aheadMs: 90 * minute },
])('records $where, one a minute, expire', async ({ logs, checkpointMs, aheadMs }) => {
  const world = new LogWorld();
  world.limits = { checkpointMs };
  world.config = { ...world.config, segmentMs: 10 * minute, retentionMs: 20 * minute };
  await world.start();
  for (let partition = 0; partition < logs; partition++) await world.create(partition);
  const startMs = world.clock.wall();
  world.clock.jumpWall(aheadMs);
  for (let at = 0; at < 60; at++) {
    for (let partition = 0; partition < logs; partition++)
      world.log(partition).append([batch({ baseOffset: at, timestamp: startMs + at * minute })]);
    await world.settle(minute);
    if (at === 0) world.clock.jumpWall(-aheadMs);
  }
  world.log().setHighWatermark(offset(60));
  expect(await world.run(world.log().applyRetention())).toBe(40);
});
