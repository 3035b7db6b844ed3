import { expect, it } from 'vitest';
import { recoveryRevisionJump } from '../../../proto/metadata/quorum-recovery.ts';
import { record } from '../../../proto/metadata/records.ts';
import { replaySnapshot } from '../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../proto/metadata/metadata-builders.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

/** So many busy logs store what they take in the journal first. */
const logCount = 24;
const bills = topicId(uuid(78));

/** Each log of the topic has a record that only the journal holds; then a quorum forgets the topic. */
async function forgottenWithoutRoom() {
  const { world, table, node } = await tableOfNode2({ reserveBytes: 0 });
  const billsCreated = record('topicCreated', {
    ...{ topicId: bills, name: 'bills', isInternal: false, config: new Map() },
    partitions: [state([1, 2])],
  });
  const known = after(clusterOf(1, 2, 3), billsCreated);
  const numbers = Array.from({ length: logCount }, (_, at) => partitionNumber(at));
  const orders = topicWith(...numbers.map((partition) => state([1, 2], { partition })));
  await world.run(table.start(after(known, orders)));
  const appendToAll = async (baseOffset: number): Promise<void> => {
    for (const partition of numbers)
      world.directory.get({ topicId: theTopic, partition })?.append([batch({ baseOffset })]);
    await world.settle();
  };
  await appendToAll(0);
  expect(world.usesJournal).toBe(true);
  const onSegmentWrite = allOf(onOperation('write'), onPath(/\.log$/));
  const noRoom = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
  await appendToAll(1);
  const survivor = revision(known.revision + recoveryRevisionJump);
  const { image } = replaySnapshot(survivor, snapshotRecords(known));
  table.apply(image);
  return { world, table, node, image, noRoom, orders };
}

it('a log that a recovered quorum has forgotten waits for room on a full disk, and a deletion does not', async () => {
  const { world, table, image, noRoom } = await forgottenWithoutRoom();
  const topics = (): Set<string> =>
    new Set(Array.from(world.directory.keys(), (key) => key.topicId));
  table.apply(after(image, record('topicDeleted', { topicId: bills })));
  await world.settle(2_000);
  expect(topics()).toEqual(new Set([theTopic]));
  noRoom.remove();
  await world.settle(2_000);
  expect(topics()).toEqual(new Set());
  table.stop();
});

it('a log that waits to be set aside is kept, and the next at its place stays, whatever comes between', async () => {
  const { world, table, image, noRoom, orders } = await forgottenWithoutRoom();
  await world.settle();
  const back = after(image, orders);
  const away = after(back, record('topicDeleted', { topicId: theTopic }));
  for (const next of [back, away, after(away, orders)]) table.apply(next);
  await world.settle(2_000);
  noRoom.remove();
  await world.settle(2_000);
  const hosted = [...table.replicas()].filter(({ topicId }) => topicId === theTopic);
  expect(hosted.map((driver) => driver.log.checkAppend(0))).toEqual(
    Array(logCount).fill(undefined),
  );
  const kept = await world.disk.mount(world.clock).list('/data/quarantine');
  expect(kept).toHaveLength(logCount);
  table.stop();
});

it.each(['make-directory', 'rename'] as const)(
  'it also waits where `%s` finds no room for its new name',
  async (operation) => {
    const { world, table, node, noRoom } = await forgottenWithoutRoom();
    const failures: unknown[] = [];
    node.fail = (error) => void failures.push(error);
    const noName = world.disk.faults.add(onOperation(operation), failWith('ENOSPC'));
    noRoom.remove();
    await world.settle(5_000);
    expect(noName.hitCount).toBeGreaterThan(0);
    noName.remove();
    await world.settle(2_000);
    expect(failures).toEqual([]);
    expect(await world.disk.mount(world.clock).list('/data/quarantine')).toHaveLength(logCount);
    table.stop();
  },
);
