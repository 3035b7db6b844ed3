import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { LogWorld } from './log-world.ts';

test('a log whose watermark moves while it is put to rest is still checkpointed', async () => {
  const world = new LogWorld();
  world.config = { ...world.config, flush: 'os' };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 2, 100);
  await world.run(world.directory.checkpoint());
  world.disk.faults.add(onOperation('sync'), slowBy(500));
  const resting = world.directory.checkpoint();
  await world.settle(100);
  log.setHighWatermark(offset(1));
  await world.run(resting);
  log.setHighWatermark(offset(2));
  await world.settle(60_000);
  await world.crash();
  expect(world.log().highWatermark).toBe(2);
});
