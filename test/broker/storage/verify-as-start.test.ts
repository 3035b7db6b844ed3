/** What `log verify` says of a node that was killed is what its next start finds. */
import { expect, test } from 'vitest';
import { verifyLogs } from '../../../broker/storage/inspect/log-verify.ts';
import { withOfflineDirectory } from '../../../broker/storage/inspect/offline-directory.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const file = `/data/logs/${logName(keyOf(0))}/${'0'.repeat(20)}.log`;
const payload = 70_000;

function verify(world: LogWorld) {
  const { clock } = world.time;
  const ports = { fs: world.disk.mount(clock), stores: world.stores.mount(clock), clock };
  return world.run(withOfflineDirectory(ports, '/data', (directory) => verifyLogs(directory)));
}

async function withFourBatches(): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 4, payload);
  return world;
}

test.each([
  [1, 'damaged', 1],
  [3, 'torn', 0],
])('bad bytes in batch %i of four: %s', async (at, verdict, faults) => {
  const world = await withFourBatches();
  world.kill();
  flipBit(world.disk, file, 8 * (at * payload + 1_000));
  expect((await verify(world)).faults).toHaveLength(faults);
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict }]);
});

test('a damaged journal is a fault of each log that was written', async () => {
  const world = new LogWorld();
  await world.start();
  const logs = [];
  for (let partition = 0; partition < 24; partition++) logs.push(await world.create(partition));
  for (let baseOffset = 0; baseOffset < 12; baseOffset++) {
    for (const log of logs) log.append([batch({ baseOffset, payload: 200 })]);
    await world.settle(100);
  }
  world.powerLoss(new SeededRandom(1), 'drop');
  flipBit(world.disk, '/data/journal/0000.journal', 800);
  expect((await verify(world)).faults).toHaveLength(24);
  await world.start();
  expect(world.directory.recovered).toMatchObject(logs.map(() => ({ verdict: 'damaged' })));
});

test('the index is not blamed for what lies behind bad bytes', async () => {
  const world = await withFourBatches();
  await world.stop();
  flipBit(world.disk, file, 8_000);
  const { faults } = await verify(world);
  expect(faults[0]).toMatchObject({ file, position: 0 });
  expect(faults.map(({ reason }) => reason).join()).not.toContain('index');
});
