/** What a replica with damage does before it takes part again. */
import { expect, it } from 'vitest';
import { ReplicaRepair } from '../../../broker/partitions/replica-repair.ts';
import type { PartitionState } from '../../../proto/generated/highwater/metadata/v1/records.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
} from '../../proto/metadata/metadata-builders.ts';
import { batch } from '../storage/batches.ts';
import { LogWorld } from '../storage/log-world.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('damage that is found while a replica is filled again is cut like the first', async () => {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  for (let at = 0; at < 6; at++) log.append([batch({ baseOffset: at })]);
  await world.settle();
  const repair = new ReplicaRepair(nodeId(2));
  const partition = state([1, 2, 3], { isr: nodes(1, 3) });
  const replica = { log, partition, isCompacted: false };

  await world.run(log.markDamage(offset(4)));
  repair.forget(log);
  expect(repair.judge(replica)).toBe('cut');
  await world.run(repair.cut(replica));
  for (let at = 4; at < 6; at++) log.append([batch({ baseOffset: at })]);
  await world.settle();
  expect(repair.judge(replica)).toBe('host');

  await world.run(log.markDamage(offset(2)));
  repair.forget(log);
  expect(repair.judge(replica)).toBe('cut');
  await world.run(repair.cut(replica));
  expect(log.logEndOffset).toBe(2);
});

it('a compacted log that is copied onto an empty disk is not cut while it is copied', async () => {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  const repair = new ReplicaRepair(nodeId(2));
  const partition = state([1, 2, 3], { isr: nodes(1, 3), suspects: nodes(2) });
  const replica = { log, partition, isCompacted: true };
  expect(repair.judge(replica)).toBe('host');
  repair.hosted(replica);

  log.append([batch({ baseOffset: 0 })]);
  await world.settle();
  expect(repair.judge(replica)).toBe('host');

  const unhosted = new ReplicaRepair(nodeId(2));
  expect(unhosted.judge(replica)).toBe('cut');
});

it('a deletion that is under way when the damage is cut leaves no watermark below the start', async () => {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 6, 200);
  log.setHighWatermark(offset(6));
  await world.run(log.markDamage(offset(2)));
  world.stores.flushMs = 100;
  const deleted = log.deleteRecords(offset(4));
  await world.settle();
  expect(log.logStartOffset).toBe(0);
  const partition = state([1, 2, 3], { isr: nodes(1, 3) });
  await world.run(new ReplicaRepair(nodeId(2)).cut({ log, partition, isCompacted: false }));
  await deleted;
  expect([log.logStartOffset, log.highWatermark, log.logEndOffset]).toEqual([4, 4, 4]);
});

it('a replica that went while it was filled again leaves nothing to the next at its place', async () => {
  const { world, table } = await tableOfNode2();
  const compacted = (partition: PartitionState) =>
    record('topicCreated', {
      ...{ topicId: theTopic, name: 'orders', isInternal: false, partitions: [partition] },
      config: new Map([['cleanup.policy', 'compact']]),
    });
  const outOfSync = state([1, 2, 3], { isr: nodes(1, 3) });
  const suspect = { ...outOfSync, suspects: nodes(2) };
  const refilling = after(clusterOf(1, 2, 3), compacted(suspect));
  await world.run(table.start(refilling));
  const deleted = after(refilling, record('topicDeleted', { topicId: theTopic }));
  for (const image of [deleted, after(deleted, compacted(outOfSync))]) table.apply(image);
  await world.run(table.settled());
  const log = world.directory.get({ topicId: theTopic, partition: suspect.partition });
  log?.append([batch({ baseOffset: 0 })]);
  await world.settle();
  expect(log?.logEndOffset).toBe(1);

  table.apply(after(deleted, compacted(suspect)));
  await world.run(table.settled());
  expect(log?.logEndOffset).toBe(0);
  table.stop();
});
