/**
 * A replica that a full disk stopped takes part again once there is room, and leads no epoch that it led.
 * Until then it is in nobody's way.
 */
import { expect, it } from 'vitest';
import { decideRead } from '../../../broker/replication/core/reading.ts';
import { record } from '../../../proto/metadata/records.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import {
  after,
  clusterOf,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('opens again when there is room, and does not lead on in its epoch', async () => {
  const { world, table, told, resigned } = await tableOfNode2({ reserveBytes: 0 });
  const before = clusterOf(1, 2, 3);
  await world.run(table.start(before));
  table.apply(after(before, topicWith(state([2, 1, 3]))));
  await world.run(table.settled());
  await world.settle();
  const [leader] = table.replicas();
  if (leader === undefined) throw new Error('the replica is hosted');
  expect(leader.state.role.kind).toBe('leader');

  const full = [
    world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC')),
    // Nobody knows of room: the estimate stands at nothing.
    world.disk.faults.add(onOperation('free-bytes'), failWith('EIO')),
  ];
  const bytes = batch({ baseOffset: 0, payload: 100 });
  const header = readBatchHeader(bytes, 0);
  if (header.kind !== 'batch') throw new Error('it is a batch');
  leader.produce(
    bytes,
    header,
    { acks: 'leader', deadlineMs: 1e9, expectedOffset: undefined },
    () => {},
  );
  await world.settle(5_000);
  expect(leader.state.role).toMatchObject({ kind: 'stopped', why: 'log-failed' });
  expect(told).toContain('DISK_FULL');
  // A reader is not told of damage where there is none.
  const read = { offset: offset(0), position: undefined, token: undefined };
  expect(decideRead(leader.state, read)).toEqual({ kind: 'refused', code: 'DISK_FULL' });

  expect([...table.replicas()]).toEqual([leader]);

  for (const fault of full) fault.remove();
  await world.settle(5_000);
  await world.run(table.settled());
  const [again] = table.replicas();
  expect(again).not.toBe(leader);
  expect(again?.state.role.kind).toBe('promised');
  expect(resigned).toEqual([1, 1]);
  expect(told.at(-1)).toBe('may-not-lead');
  table.stop();
});

it('a topic is deleted though a stopped replica of it still waits for room', async () => {
  const { world, table } = await tableOfNode2({ reserveBytes: 0 });
  const partitions = Array.from({ length: 24 }, (_, at) => ({
    ...state([2]),
    partition: partitionNumber(at),
  }));
  const created = after(clusterOf(1, 2, 3), topicWith(...partitions));
  await world.run(table.start(created));
  // So many logs are busy that the journal stores what they take.
  for (const baseOffset of [0, 1, 2]) {
    if (baseOffset === 2)
      world.disk.faults.add(
        allOf(onOperation('write'), onPath(/-0\/.*\.log$/)),
        failWith('ENOSPC'),
      );
    for (const { partition } of partitions) {
      const log = world.directory.get({ topicId: theTopic, partition });
      log?.append([batch({ baseOffset, payload: 100, timestamp: world.clock.wall() })]);
    }
    await world.settle();
  }
  const stopped = table.find(theTopic, partitionNumber(0));
  expect(stopped?.log.storedEnd).toBe(3);
  stopped?.step({ kind: 'log-failed' });
  // It is looked at whether there is room for it.
  await world.settle(10_000);
  table.apply(after(created, record('topicDeleted', { topicId: theTopic })));
  await world.run(table.settled());
  expect([...world.directory.keys()]).toEqual([]);
  table.stop();
});
