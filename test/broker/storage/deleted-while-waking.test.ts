/** A log that is deleted while it waits for its turn to be opened. */
import { expect, test } from 'vitest';
import { maxConcurrentLoads } from '../../../broker/storage/log-context.ts';
import { LogChanges, logTables } from '../../../broker/storage/log-store.ts';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { keyOf, LogWorld } from './log-world.ts';

const others = Array.from({ length: maxConcurrentLoads }, (_, at) => keyOf(at + 1));

test.each([
  ['the replay of its producers', true],
  ['a checkpoint', false],
])('%s that waited for it does not end the node', async (_, hasLostSnapshot) => {
  const world = new LogWorld();
  world.limits = { checkpointMs: 100 };
  await world.start();
  const keys = [keyOf(0), ...others];
  await world.run(world.directory.create(keys));
  await world.appendToEach(keys, 0);
  await world.stop();
  if (hasLostSnapshot) {
    const options = { durability: 'synced', tables: logTables } as const;
    const meta = await world.stores.mount().open('/data/meta', options);
    await meta.commit(new LogChanges().truncateProducers(keyOf(0), 0).list);
  }
  await world.start();

  const slow = world.disk.faults.add(onOperation('list'), hang);
  await world.appendToEach(others, 1);
  await world.appendToEach([keyOf(0)], 1);
  await world.settle(200);
  const deleting = world.directory.delete([keyOf(0)]);
  slow.remove();
  await world.run(deleting);
  await world.settle();
  expect(world.fatal).toBeUndefined();
});
