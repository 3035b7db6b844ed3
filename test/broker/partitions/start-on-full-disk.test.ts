/** Whoever has a full disk starts the node to delete topics: no new name in `quarantine/` is needed for that. */
import { expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { record } from '../../../proto/metadata/records.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import {
  after,
  clusterOf,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { keyOf, LogWorld } from '../storage/log-world.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const first = { topicId: theTopic, partition: partitionNumber(0) };
const second = { topicId: theTopic, partition: partitionNumber(1) };

it.each(['make-directory', 'rename'] as const)(
  'a start goes on where `%s` finds no room for a log that is not to be here',
  async (operation) => {
    const { world, table } = await tableOfNode2();
    (await world.create()).append([batch({ baseOffset: 0 })]);
    await world.settle();
    const noName = world.disk.faults.add(onOperation(operation), failWith('ENOSPC'));
    const image = after(clusterOf(1, 2, 3), topicWith(state([1, 2])));
    await world.run(table.start(image));
    expect([...table.replicas()]).toMatchObject([first]);
    table.apply(after(image, record('topicDeleted', { topicId: theTopic })));
    await world.settle(1_000);
    expect([...world.directory.keys()]).toEqual([keyOf(0)]);
    noName.remove();
    await world.settle(1_000);
    expect([...world.directory.keys()]).toEqual([]);
    expect(await world.disk.mount().list('/data/quarantine')).toHaveLength(1);
    table.stop();
  },
);

it('a replica at whose place a stray lies waits for room alone, and does not lead on', async () => {
  const world = new LogWorld();
  await world.disk.mount().makeDirectory(`/data/logs/${logName(first)}`);
  const { table, resigned } = await tableOfNode2({}, world);
  const noName = world.disk.faults.add(onOperation('rename'), failWith('ENOSPC'));
  const led = state([2, 1]);
  const followed = state([1, 2], { partition: second.partition });
  await world.run(table.start(after(clusterOf(1, 2, 3), topicWith(led, followed))));
  await world.settle(1_000);
  expect([...table.replicas()]).toMatchObject([second]);
  noName.remove();
  await world.settle(1_000);
  expect([...table.replicas()]).toMatchObject([second, first]);
  expect(resigned).toContain(led.leaderEpoch);
  expect(await world.disk.mount().list('/data/quarantine')).toHaveLength(1);
  table.stop();
});
