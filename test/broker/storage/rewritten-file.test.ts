/** A long end of a log is flushed while it is checked: each of these flushes counts (rule B5.2). */
import { expect, test } from 'vitest';
import { allOf, failWith, nth, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

test('a start fails with a flush that it began in the middle of a log, and the next one has it all', async () => {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  const count = 36;
  log.append(Array.from({ length: count }, (_, at) => batch({ baseOffset: at, payload: 1e6 })));
  await world.settle(100);
  const firstFlush = allOf(onOperation('sync'), onPath(/\.log$/), nth(1));
  world.disk.faults.add(firstFlush, failWith('EIO'));
  await expect(world.crash()).rejects.toMatchObject({ errno: 'EIO' });
  await world.crash();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: count }]);
});
