import { describe, expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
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
import { keyOf, LogWorld } from '../storage/log-world.ts';
import { createManager } from './support/manager-fixture.ts';

describe('LogProvisioner on a full disk', () => {
  /** With this many busy logs, writes go to the flush journal first. */
  const logCount = 24;
  const bills = topicId(uuid(78));

  /** Each log has a record only in the flush journal when a recovered quorum forgets the topic. */
  async function forgetTopicOnFullDisk() {
    const { world, manager, node } = await createManager({ reserveBytes: 0 });
    const billsCreated = record('topicCreated', {
      ...{ topicId: bills, name: 'bills', isInternal: false, config: new Map() },
      partitions: [state([1, 2])],
    });
    const known = after(clusterOf(1, 2, 3), billsCreated);
    const numbers = Array.from({ length: logCount }, (_, at) => partitionNumber(at));
    const orders = topicWith(...numbers.map((partition) => state([1, 2], { partition })));
    await world.run(manager.start(after(known, orders)));
    const appendToAll = async (baseOffset: number): Promise<void> => {
      for (const partition of numbers)
        world.directory.get({ topicId: theTopic, partition })?.append([batch({ baseOffset })]);
      await world.settle();
    };
    await appendToAll(0);
    expect(world.usesJournal).toBe(true);
    const onSegmentWrite = allOf(onOperation('write'), onPath(/\.log$/));
    const diskFull = world.disk.faults.add(onSegmentWrite, failWith('ENOSPC'));
    await appendToAll(1);
    const survivor = revision(known.revision + recoveryRevisionJump);
    const { image } = replaySnapshot(survivor, snapshotRecords(known));
    manager.apply(image);
    return { world, manager, node, image, diskFull, orders };
  }

  it('keeps deleting logs while the quarantine of unassigned logs waits for space', async () => {
    const { world, manager, image, diskFull } = await forgetTopicOnFullDisk();
    const topics = (): Set<string> =>
      new Set(Array.from(world.directory.keys(), (key) => key.topicId));
    manager.apply(after(image, record('topicDeleted', { topicId: bills })));
    await world.settle(2_000);
    expect(topics()).toEqual(new Set([theTopic]));
    diskFull.remove();
    await world.settle(2_000);
    expect(topics()).toEqual(new Set());
    manager.stop();
  });

  it('keeps both the old and the new log when a topic disappears and reappears during a quarantine', async () => {
    const { world, manager, image, diskFull, orders } = await forgetTopicOnFullDisk();
    await world.settle();
    const back = after(image, orders);
    const away = after(back, record('topicDeleted', { topicId: theTopic }));
    for (const next of [back, away, after(away, orders)]) manager.apply(next);
    await world.settle(2_000);
    diskFull.remove();
    await world.settle(2_000);
    const hosted = [...manager.replicas()].filter(({ topicId }) => topicId === theTopic);
    expect(hosted.map((driver) => driver.log.capacity.checkAppend(0))).toEqual(
      Array(logCount).fill(undefined),
    );
    const kept = await world.disk.mount(world.clock).list('/data/quarantine');
    expect(kept).toHaveLength(logCount);
    manager.stop();
  });

  it.each(['make-directory', 'rename'] as const)(
    'retries a quarantine whose %s fails with ENOSPC',
    async (operation) => {
      const { world, manager, node, diskFull } = await forgetTopicOnFullDisk();
      const failures: unknown[] = [];
      node.fail = (error) => void failures.push(error);
      const directoryFault = world.disk.faults.add(onOperation(operation), failWith('ENOSPC'));
      diskFull.remove();
      await world.settle(5_000);
      expect(directoryFault.hitCount).toBeGreaterThan(0);
      directoryFault.remove();
      await world.settle(2_000);
      expect(failures).toEqual([]);
      expect(await world.disk.mount(world.clock).list('/data/quarantine')).toHaveLength(logCount);
      manager.stop();
    },
  );
});

describe('LogProvisioner starting on a full disk', () => {
  const first = { topicId: theTopic, partition: partitionNumber(0) };
  const second = { topicId: theTopic, partition: partitionNumber(1) };

  // An operator must be able to start a node on a full disk in order to delete topics.
  it.each(['make-directory', 'rename'] as const)(
    'finishes start-up when %s fails with ENOSPC while quarantining a log',
    async (operation) => {
      const { world, manager } = await createManager();
      (await world.create()).append([batch({ baseOffset: 0 })]);
      await world.settle();
      const directoryFault = world.disk.faults.add(onOperation(operation), failWith('ENOSPC'));
      const image = after(clusterOf(1, 2, 3), topicWith(state([1, 2])));
      await world.run(manager.start(image));
      expect([...manager.replicas()]).toMatchObject([first]);
      manager.apply(after(image, record('topicDeleted', { topicId: theTopic })));
      await world.settle(1_000);
      expect([...world.directory.keys()]).toEqual([keyOf(0)]);
      directoryFault.remove();
      await world.settle(1_000);
      expect([...world.directory.keys()]).toEqual([]);
      expect(await world.disk.mount().list('/data/quarantine')).toHaveLength(1);
      manager.stop();
    },
  );

  it('opens a replica whose folder had no metadata as damaged, without moving the folder', async () => {
    const world = new LogWorld();
    await world.disk.mount().makeDirectory(`/data/logs/${logName(first)}`);
    const { manager, resigned } = await createManager({}, world);
    expect(world.directory.damagedLogs()).toEqual([first]);
    world.disk.faults.add(onOperation('rename'), failWith('ENOSPC'));
    const led = state([2, 1]);
    const followed = state([1, 2], { partition: second.partition });
    await world.run(manager.start(after(clusterOf(1, 2, 3), topicWith(led, followed))));
    expect([...manager.replicas()]).toMatchObject([first, second]);
    expect(resigned).toContain(led.leaderEpoch);
    manager.stop();
  });
});

describe('LogProvisioner at shutdown', () => {
  it.each([0, 500])(
    'stops cleanly %i ms into quarantining unassigned logs, and leaves the rest for the next start',
    async (afterMs) => {
      const { world, manager, node } = await createManager();
      const failures: unknown[] = [];
      node.fail = (error) => void failures.push(error);
      const known = clusterOf(1, 2, 3);
      const partitions = [0, 1, 2, 3].map((at) =>
        state([1, 2], { partition: partitionNumber(at) }),
      );
      await world.run(manager.start(after(known, topicWith(...partitions))));
      world.stores.flushMs = 1_000;
      const survivor = revision(known.revision + recoveryRevisionJump);
      manager.apply(replaySnapshot(survivor, snapshotRecords(known)).image);
      await world.settle(afterMs);

      manager.stop();
      await world.run(
        manager.settled().then(() => world.directory.close({ brokerEpoch: undefined })),
      );
      await world.settle(10_000);
      expect(failures).toEqual([]);
      expect(world.fatal).toBeUndefined();
      const next = await world.crash();
      expect([...next.keys()].map(({ partition }) => partition)).toEqual([1, 2, 3]);
    },
  );

  it('stops cleanly while quarantining logs at start-up, and leaves the rest for the next start', async () => {
    const { world, manager } = await createManager();
    const strays = Array.from({ length: 20 }, (_, partition) => keyOf(partition));
    await world.run(world.directory.create(strays));
    const image = after(clusterOf(1, 2, 3), topicWith(state([1, 2])));
    const failure = manager.start(image).catch((caught: unknown) => caught);
    manager.stop();
    await world.run(
      manager.settled().then(() => world.directory.close({ brokerEpoch: undefined })),
    );
    expect(await world.run(failure)).toBeUndefined();
    expect(world.fatal).toBeUndefined();
    const next = await world.crash();
    expect([...next.keys()]).toEqual(strays.slice(1));
  });
});
