import { describe, expect, it } from 'vitest';
import { ReplicaRepair } from '../../../broker/replication/replica-repair.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber, type TopicIdPartition } from '../../../proto/model/ids.ts';
import { offset, partitionEpoch } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { flipBit, truncateFile } from '../../support/runtime/disk-damage.ts';
import { failWith } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { LogWorld } from '../storage/log-world.ts';
import { createManager } from './support/manager-fixture.ts';

describe('repair of a corrupt replica', () => {
  it('truncates again when more corruption is found during re-replication', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    for (let at = 0; at < 6; at++) log.append([batch({ baseOffset: at })]);
    await world.settle();
    const repair = new ReplicaRepair(nodeId(2));
    const partition = state([1, 2, 3], { isr: nodes(1, 3) });

    await world.run(log.integrity.markDamage(offset(4)));
    repair.forget(log);
    expect(repair.decide(log, partition)).toBe('truncate');
    await world.run(repair.truncate(log, partition));
    for (let at = 4; at < 6; at++) log.append([batch({ baseOffset: at })]);
    await world.settle();
    expect(repair.decide(log, partition)).toBe('open');

    await world.run(log.integrity.markDamage(offset(2)));
    repair.forget(log);
    expect(repair.decide(log, partition)).toBe('truncate');
    await world.run(repair.truncate(log, partition));
    expect(log.logEndOffset).toBe(2);
  });

  it('keeps the high watermark at or above the log start when a deletion races the repair', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 300 };
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 6, 200);
    log.setHighWatermark(offset(6));
    await world.run(log.integrity.markDamage(offset(2)));
    world.stores.flushMs = 100;
    const deleted = log.retention.deleteRecords(offset(4));
    await world.settle();
    expect(log.logStartOffset).toBe(0);
    const partition = state([1, 2, 3], { isr: nodes(1, 3) });
    await world.run(new ReplicaRepair(nodeId(2)).truncate(log, partition));
    await deleted;
    expect([log.logStartOffset, log.highWatermark, log.logEndOffset]).toEqual([4, 4, 4]);
  });
});

describe('repair of a replica that is corrupted again', () => {
  it('keeps a new damage marker if the replica joins the ISR while the marker is being saved', async () => {
    const { world, manager } = await createManager({ compactionCheckMs: 100 });
    const key = { topicId: theTopic, partition: partitionNumber(0) };
    const [log] = await world.run(world.directory.create([key]));
    if (log === undefined) throw new Error('expected a log');
    await world.run(log.integrity.markDamage(offset(0)));
    const behind = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3], { isr: nodes(1, 3) })));
    await world.run(manager.start(behind));
    log.append([0, 1].map((baseOffset) => batch({ baseOffset, epoch: 1, payload: 100 })));
    await world.run(log.checkpoints.flush());
    flipBit(world.disk, `/data/logs/${logName(key)}/00000000000000000000.log`, 8 * 300);

    world.stores.flushMs = 5;
    await world.time.runUntil(() => log.integrity.damage?.at === 1, 10_000);
    const inSync = state([1, 2, 3], { partitionEpoch: partitionEpoch(2) });
    expect(log.integrity.damage).toMatchObject({ at: 1 });
    manager.apply(after(behind, record('partitionChanged', { topicId: theTopic, state: inSync })));
    await world.run(manager.settled());
    expect(world.directory.damagedLogs()).toEqual([key]);
    expect([...manager.replicas()]).toEqual([]);
    manager.stop();
  });
});

describe('a repaired replica that appears in the ELR', () => {
  const outside = { isr: nodes(1, 3) };
  const eligible = { isr: nodes(1), elr: nodes(2, 3) };
  const batchAt = (baseOffset: number) => batch({ baseOffset, epoch: 1, payload: 100 });

  it.each([
    [
      'is cleared if the replica passed through the ISR',
      { sets: outside, isRefilled: true },
      false,
    ],
    [
      'stays while the log is shorter than before the repair',
      { sets: outside, isRefilled: false },
      true,
    ],
    [
      'stays if the replica was in the ELR before the repair',
      { sets: eligible, isRefilled: true },
      true,
    ],
  ])('the damage marker %s', async (_, { sets, isRefilled }, isMarked) => {
    const { world, manager } = await createManager();
    const key = { topicId: theTopic, partition: partitionNumber(0) };
    const [log] = await world.run(world.directory.create([key]));
    if (log === undefined) throw new Error('expected a log');
    log.append([batchAt(0), batchAt(1)]);
    await world.run(log.checkpoints.flush());
    await world.run(log.integrity.markDamage(offset(1)));
    const before = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3], sets)));
    await world.run(manager.start(before));
    expect(log.logEndOffset).toBe(1);
    if (isRefilled) log.append([batchAt(1)]);
    await world.run(log.checkpoints.flush());

    const later = state([1, 2, 3], { ...eligible, partitionEpoch: partitionEpoch(2) });
    manager.apply(after(before, record('partitionChanged', { topicId: theTopic, state: later })));
    expect(log.integrity.damage !== undefined).toBe(isMarked);
    manager.stop();
  });
});

describe('corruption found by a truncation', () => {
  /** In the second batch. */
  const badByte = 900;

  function makeUnreadable({ disk }: LogWorld): void {
    const isBad = ({ kind = '', path = '', bytes = 0, position = 0 }): boolean =>
      kind === 'read' && path.endsWith('.log') && position <= badByte && position + bytes > badByte;
    disk.faults.add(isBad, failWith('EIO'));
  }

  async function shorten(world: LogWorld, key: TopicIdPartition): Promise<void> {
    await world.settle(20_000); // Let the idle log unload.
    truncateFile(world.disk, `/data/logs/${logName(key)}/00000000000000000000.log`, badByte);
  }

  it.each([
    ['cannot be read', makeUnreadable],
    ['is missing', shorten],
  ])(
    'stops the replica and marks the damage if a batch before the truncation offset %s',
    async (_, injectDamage) => {
      const { world, manager, emitted } = await createManager({
        reserveBytes: 0,
        tailCacheBytes: 0,
      });
      const before = clusterOf(1, 2, 3);
      await world.run(manager.start(before));
      manager.apply(after(before, topicWith(state([1, 2, 3]))));
      await world.run(manager.settled());
      const [follower] = manager.replicas();
      if (follower === undefined) throw new Error('expected an open replica');
      for (const baseOffset of [0, 1, 2, 3]) {
        follower.log.append([batch({ baseOffset, payload: 600 })]);
        await world.settle();
      }
      await injectDamage(world, follower);

      await world.run(follower.changes.truncate(offset(3), false));
      expect(follower.state.role).toMatchObject({ kind: 'stopped', reason: 'log-failed' });
      expect(emitted).toContain('CORRUPT_LOG');
      await world.settle(10_000);
      await world.run(manager.settled());
      expect(world.directory.get(follower)?.integrity.damage).toMatchObject({ at: 1 });
      manager.stop();
    },
  );
});
