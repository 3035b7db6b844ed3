import { expect, test } from 'vitest';
import { maxConcurrentByteCounts } from '../../../broker/storage/log-context.ts';
import { offset } from '../../../proto/model/offset.ts';
import { onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { LogWorld } from './log-world.ts';

test('the bytes of very many logs are counted a few at a time', async () => {
  const world = new LogWorld();
  await world.start();
  const partitions = Array.from(
    { length: 5 * maxConcurrentByteCounts },
    (_, partition) => partition,
  );
  for (const partition of partitions)
    await world.appendSingly(await world.create(partition), 2, 100);
  const logs = partitions.map((partition) => world.log(partition));
  const reads = world.disk.faults.add(onOperation('read'), slowBy(100));
  const counts = Promise.all(logs.map((log) => log.bytesBetween(offset(0), offset(2))));
  await world.settle(50);
  expect(reads.hitCount).toBe(maxConcurrentByteCounts);
  expect(await world.run(counts)).toEqual(logs.map(({ bytes }) => bytes));
});
