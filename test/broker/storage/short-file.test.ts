/** A file that holds less than its log's record says, as a repair of the file system may leave it. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { allOf, onOperation, onPath, slowBy } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** Two logs of one record; the file of the first is cut short below it. */
async function shortened(): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  for (const partition of [0, 1]) await world.appendSingly(await world.create(partition), 1, 600);
  await world.stop();
  await world.start();
  const path = `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`;
  const file = await world.run(world.disk.mount(world.clock).open(path, 'write'));
  await world.run(file.truncate(100));
  await world.run(file.close());
  return world;
}

function appendToBoth(world: LogWorld): void {
  for (const at of [0, 1]) world.log(at).append([batch({ baseOffset: 1, payload: 600 })]);
}

test('the node and its other logs go on, and the next start finds what is left', async () => {
  const world = await shortened();
  const failures: string[] = [];
  world.log(0).setListener({ onStored() {}, onFailure: ({ code }) => failures.push(code) });
  appendToBoth(world);
  await world.settle(60_000);
  expect(failures).toEqual(['DAMAGED_LOG']);
  expect(world.fatal).toBeUndefined();
  expect(world.log(1).storedEnd).toBe(2);
  await world.stop();
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 0 }]);
});

test('a checkpoint and a stop that come while the log is being opened end in order', async () => {
  const world = await shortened();
  const folder = new RegExp(`${logName(keyOf(0))}$`);
  world.disk.faults.add(allOf(onOperation('list'), onPath(folder)), slowBy(500));
  appendToBoth(world);
  await world.settle(100);
  await world.run(world.directory.checkpoint());
  await world.stop();
  expect(world.fatal).toBeUndefined();
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 0 }]);
});
