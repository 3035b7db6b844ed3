/** Bad bytes in a replica that is being filled again. */
import { expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { record } from '../../../proto/metadata/records.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset, partitionEpoch } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { batch } from '../storage/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('their mark stays though the in-sync set takes the replica in while it is saved', async () => {
  const { world, table } = await tableOfNode2({ compactionCheckMs: 100 });
  const key = { topicId: theTopic, partition: partitionNumber(0) };
  const [log] = await world.run(world.directory.create([key]));
  if (log === undefined) throw new Error('there is a log');
  await world.run(log.markDamage(offset(0)));
  const behind = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3], { isr: nodes(1, 3) })));
  await world.run(table.start(behind));
  log.append([0, 1].map((baseOffset) => batch({ baseOffset, epoch: 1, payload: 100 })));
  await world.run(log.flush());
  flipBit(world.disk, `/data/logs/${logName(key)}/00000000000000000000.log`, 8 * 300);

  world.stores.flushMs = 5;
  await world.time.runUntil(() => log.damage?.at === 1, 10_000);
  const inSync = state([1, 2, 3], { partitionEpoch: partitionEpoch(2) });
  expect(log.damage).toMatchObject({ at: 1 });
  table.apply(after(behind, record('partitionChanged', { topicId: theTopic, state: inSync })));
  await world.run(table.settled());
  expect(world.directory.damagedLogs()).toEqual([key]);
  expect([...table.replicas()]).toEqual([]);
  table.stop();
});
