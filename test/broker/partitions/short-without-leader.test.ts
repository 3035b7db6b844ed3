/** A replica that a write has stopped at the missing end of its log, and whose repair cannot begin at once. */
import { expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { created, electedWith, opened } from './election-images.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const elected = electedWith(3, [3]);

async function stopped() {
  const { world, table } = await tableOfNode2({ reserveBytes: 0 });
  await world.run(table.start(created));
  const [driver] = table.replicas();
  if (driver === undefined) throw new Error('the replica is hosted');
  driver.log.append([batch({ baseOffset: 0 })]);
  await world.settle(20_000); // The log rests.
  truncateFile(world.disk, `/data/logs/${logName(driver)}/00000000000000000000.log`, 0);
  driver.log.append([batch({ baseOffset: 1 })]);
  await world.settle();
  expect(driver.state.role.kind).toBe('stopped');
  const expectBack = async (): Promise<void> => {
    await world.settle(10_000);
    const [again] = table.replicas();
    expect([again?.state.role.kind, again?.log.endOffset]).toEqual(['follower', 0]);
    table.stop();
  };
  return { world, table, expectBack };
}

it('it is filled again once its partition has a leader again', async () => {
  const { world, table, expectBack } = await stopped();
  table.apply(opened);
  await world.settle(10_000);
  table.apply(elected);
  await expectBack();
});

it('so it is where the leader went while the log was looked at', async () => {
  const { world, table, expectBack } = await stopped();
  world.disk.latency = ({ kind }) => {
    if (kind === 'list') table.apply(opened);
    return 0;
  };
  await world.settle(10_000);
  world.disk.latency = () => 0;
  table.apply(elected);
  await expectBack();
});

it('and where the first look at the log failed', async () => {
  const { world, table, expectBack } = await stopped();
  table.apply(elected);
  world.disk.faults.add(onOperation('list'), failWith('EMFILE'));
  await world.settle(10_000);
  world.disk.faults.clear();
  await expectBack();
});
