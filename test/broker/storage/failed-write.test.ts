/** Between a write that fails for good and the end of its process, nothing counts as flushed that is not. */
import { expect, test } from 'vitest';
import { leaderEpoch } from '../../../proto/model/offset.ts';
import { failWith, onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

async function failAppend(world: LogWorld): Promise<void> {
  const log = world.log();
  const fault = world.disk.faults.add(onOperation('write'), failWith('EIO'));
  log.append([batch({ baseOffset: log.logEndOffset })]);
  await world.settle(1_000);
  expect(world.fatal).toMatchObject({ errno: 'EIO' });
  fault.remove();
}

test('what was written before it and waited for a flush is not said to be stored', async () => {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  world.disk.faults.add(onOperation('sync'), slowBy(100));
  // The second is written while the first is being flushed.
  await world.appendSingly(log, 2, 100);
  await failAppend(world);
  const { storedEnd } = log;
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.log().logEndOffset).toBe(storedEnd);
});

test('what was stored at flush=os is still known to be in the page cache alone', async () => {
  const world = new LogWorld();
  world.config = { ...world.config, flush: 'os' };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 2, 100);
  log.configure({ ...world.config, flush: 'ack' });
  await failAppend(world);
  await world.run(log.setVerifiedEpoch(leaderEpoch(0)));
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.log().logEndOffset).toBe(0);
  expect(world.directory.damagedLogs(true)).toEqual([keyOf(0)]);
});
