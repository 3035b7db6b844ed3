/** A replica that is opened again for its bad bytes while the last batches of its log are not flushed. */
import { expect, it } from 'vitest';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { after, nodes, state, theTopic } from '../../proto/metadata/metadata-builders.ts';
import { allOf, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { created, opened } from './election-images.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('counts no more than is stored, also where it is made the leader', async () => {
  const { world, table } = await tableOfNode2();
  await world.run(table.start(created));
  const [former] = table.replicas();
  if (former === undefined) throw new Error('the replica is hosted');
  former.log.append([batch({ baseOffset: 0, epoch: 1 })]);
  await world.settle();
  const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), hang);
  former.log.append([batch({ baseOffset: 1, epoch: 1 })]);
  await world.run(former.log.markDamage(offset(0)));
  const led = state([1, 2, 3], { partitionEpoch: partitionEpoch(2) });
  table.apply(after(created, record('partitionChanged', { topicId: theTopic, state: led })));
  table.apply(opened);
  await world.run(table.settled());

  const epochs = { leaderEpoch: leaderEpoch(2), uncleanEpoch: leaderEpoch(2) };
  const alone = { leader: nodeId(2), isr: nodes(2), partitionEpoch: partitionEpoch(3) };
  const chosen = state([1, 2, 3], { ...epochs, ...alone });
  table.apply(after(opened, record('partitionElected', { topicId: theTopic, state: chosen })));
  await world.settle();
  const [driver] = table.replicas();
  expect(driver).not.toBe(former);
  expect([driver?.state.role.kind, driver?.log.storedEnd]).toEqual(['leader', 1]);
  expect(driver?.state.log.stored).toBe(1);
  slow.remove();
  await world.settle();
  expect(driver?.state.log.stored).toBe(2);
  table.stop();
});
