import { describe, expect, it } from 'vitest';
import { FormerReplicas } from '../../../broker/replication/former-replicas.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { liveHeapBytes } from '../../support/live-heap.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { allOf, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { created, opened } from './support/election-images.ts';
import { createManager } from './support/manager-fixture.ts';

describe('cleanup of removed replicas', () => {
  it('retains no memory for removed replicas', { tags: 'slow' }, () => {
    const count = 100_000;
    const former = new FormerReplicas(() => undefined);
    const keyOf = (number: number) => ({ topicId: theTopic, partition: partitionNumber(number) });
    const before = liveHeapBytes();
    const state = { streams: 1, forfeitedEpoch: 1 };
    for (let number = 0; number < count; number++) {
      former.add({ ...keyOf(number), state, changes: { pending: undefined } });
      former.forget(keyOf(number));
    }
    expect(liveHeapBytes() - before).toBeLessThan(count * 16);
    expect(former.isChanging(keyOf(0))).toBe(false);
  });
});

describe('closing a replica during a truncation', () => {
  const key = { topicId: theTopic, partition: partitionNumber(0) };

  /**
   * Node 2 follows with two batches of two records, and has begun a slow truncation of its idle
   * log.
   */
  async function startTruncation({ start, to }: { readonly start: number; readonly to: number }) {
    const { world, manager, node } = await createManager();
    const failures: unknown[] = [];
    node.fail = (error) => void failures.push(error);
    await world.run(manager.start(clusterOf(1, 2, 3)));
    const [log] = await world.run(world.directory.create([key]));
    if (log === undefined) throw new Error('expected a log');
    log.append([0, 2].map((baseOffset) => batch({ baseOffset, count: 2, epoch: 1 })));
    log.setHighWatermark(offset(start));
    await world.run(log.retention.deleteRecords(offset(start)));
    manager.apply(created);
    await world.settle(20_000);

    world.stores.flushMs = 1_000;
    const [driver] = manager.replicas();
    if (driver === undefined) throw new Error('expected an open replica');
    driver.step({ kind: 'leader-reachable', node: nodeId(1) });
    const response = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(to) } as const;
    const { streams: stream } = driver.state;
    driver.step({ kind: 'open-responded', stream, leaderEpoch: leaderEpoch(1), response });
    expect(driver.state.log).toMatchObject({ logEndOffset: to, isTruncating: true });
    return { world, manager, log, failures };
  }

  /** The log starts inside a batch, so it is truncated to that batch and then reset. */
  const inTwoSteps = { start: 1, to: 1 };

  it.each([
    ['has not begun', { start: 0, to: 2 }, 0],
    ['takes two steps', inTwoSteps, 500],
  ])('survives a topic deletion during a truncation that %s', async (_, range, afterMs) => {
    const { world, manager, failures } = await startTruncation(range);
    if (afterMs > 0) await world.settle(afterMs);
    manager.apply(after(created, record('topicDeleted', { topicId: theTopic })));
    await world.settle(20_000);
    expect(failures).toEqual([]);
    expect([...world.directory.keys()]).toEqual([]);
  });

  it('shuts down cleanly between the two steps of a truncation', async () => {
    const { world, manager, failures } = await startTruncation(inTwoSteps);
    manager.stop();
    await world.run(
      manager.settled().then(() => world.directory.close({ brokerEpoch: undefined })),
    );
    await world.settle(20_000);
    expect(failures).toEqual([]);
    expect(world.fatal).toBeUndefined();
  });

  it('opens the next replica only after the truncation has finished', async () => {
    const { world, manager, log } = await startTruncation({ start: 0, to: 2 });
    void log.integrity.markDamage(offset(1));
    // Any metadata change closes the corrupt replica, and an election reopens it.
    const led = state([1, 2, 3], { partitionEpoch: partitionEpoch(2) });
    const changed = after(created, record('partitionChanged', { topicId: theTopic, state: led }));
    manager.apply(changed);
    expect([...manager.replicas()]).toEqual([]);
    const epochs = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(3) };
    const election = state([1, 2, 3], {
      ...epochs,
      leader: undefined,
      electionCause: 'leader-lost',
    });
    manager.apply(
      after(changed, record('electionStarted', { topicId: theTopic, state: election })),
    );
    await world.settle(20_000);
    expect(log.logEndOffset).toBe(2);
    expect(manager.find(theTopic, key.partition)?.state.log).toMatchObject({
      logEndOffset: 2,
      storedEnd: 2,
    });
    manager.stop();
  });
});

describe('a replica reopened after corruption', () => {
  const key = { topicId: theTopic, partition: partitionNumber(0) };

  /** Runs until a scrub has found corruption and the damage marker is being written. */
  async function marking(image: typeof created) {
    const { world, manager } = await createManager({ compactionCheckMs: 100 });
    await world.run(manager.start(clusterOf(1, 2, 3)));
    const [log] = await world.run(world.directory.create([key]));
    if (log === undefined) throw new Error('expected a log');
    log.append([0, 1].map((baseOffset) => batch({ baseOffset, epoch: 1, payload: 100 })));
    await world.run(log.checkpoints.flush());
    manager.apply(image);
    await world.settle();
    const [former] = manager.replicas();
    if (former === undefined) throw new Error('expected an open replica');
    flipBit(world.disk, `/data/logs/${logName(key)}/00000000000000000000.log`, 8 * 300);
    world.stores.flushMs = 500;
    await world.time.runUntil(() => log.integrity.damage !== undefined, 10_000);
    const next = async () => {
      await world.time.runUntil(
        () => ![undefined, former].includes([...manager.replicas()][0]),
        10_000,
      );
      return [...manager.replicas()][0]?.state;
    };
    return { world, manager, former, next };
  }

  it('reports that its log matches a leader epoch only once that would survive a power loss', async () => {
    const { world, manager, former, next } = await marking(created);
    await world.settle(250);
    former.step({ kind: 'leader-reachable', node: nodeId(1) });
    const none = offset(0);
    const response = {
      kind: 'start',
      from: offset(2),
      epochStart: none,
      highWatermark: none,
      logStartOffset: offset(0),
    } as const;
    const at = { stream: former.state.streams, leaderEpoch: leaderEpoch(1) };
    former.step({ kind: 'open-responded', ...at, response });
    manager.apply(opened);
    expect(await next()).toMatchObject({ verifiedEpoch: 1 });
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.get(key)?.metadata.verifiedEpoch).toBe(1);
  });

  it('does not resume leading an epoch from which it resigned before reopening', async () => {
    const unclean = { leaderEpoch: leaderEpoch(2), uncleanEpoch: leaderEpoch(2) };
    const led = after(clusterOf(1, 2, 3), topicWith(state([2, 3], unclean)));
    const { manager, former, next } = await marking(led);
    expect(former.state.role.kind).toBe('leader');
    const alone = state([2, 3], { ...unclean, isr: nodes(2), partitionEpoch: partitionEpoch(2) });
    manager.apply(after(led, record('partitionChanged', { topicId: theTopic, state: alone })));
    expect(await next()).toMatchObject({ role: { kind: 'electing' } });
  });

  it('does not count unflushed batches as stored, even when elected leader', async () => {
    const { world, manager } = await createManager();
    await world.run(manager.start(created));
    const [former] = manager.replicas();
    if (former === undefined) throw new Error('expected an open replica');
    former.log.append([batch({ baseOffset: 0, epoch: 1 })]);
    await world.settle();
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/)), hang);
    former.log.append([batch({ baseOffset: 1, epoch: 1 })]);
    await world.run(former.log.integrity.markDamage(offset(0)));
    const led = state([1, 2, 3], { partitionEpoch: partitionEpoch(2) });
    manager.apply(after(created, record('partitionChanged', { topicId: theTopic, state: led })));
    manager.apply(opened);
    await world.run(manager.settled());

    const epochs = { leaderEpoch: leaderEpoch(2), uncleanEpoch: leaderEpoch(2) };
    const alone = { leader: nodeId(2), isr: nodes(2), partitionEpoch: partitionEpoch(3) };
    const chosen = state([1, 2, 3], { ...epochs, ...alone });
    manager.apply(after(opened, record('partitionElected', { topicId: theTopic, state: chosen })));
    await world.settle();
    const [driver] = manager.replicas();
    expect(driver).not.toBe(former);
    expect([driver?.state.role.kind, driver?.log.storedEnd]).toEqual(['leader', 1]);
    expect(driver?.state.log.storedEnd).toBe(1);
    slow.remove();
    await world.settle();
    expect(driver?.state.log.storedEnd).toBe(2);
    manager.stop();
  });
});

describe('a replica reopened after a full disk', () => {
  it('reports that its log matches a leader epoch only once that would survive a power loss', async () => {
    const { world, manager, emitted } = await createManager({ reserveBytes: 0 });
    await world.run(manager.start(created));
    const { capacityBytes } = world.disk;
    world.disk.capacityBytes = 0;
    // The health check runs every five seconds, so the next one falls within the write below.
    await world.settle(3_500);
    const [former] = manager.replicas();
    if (former === undefined) throw new Error('expected an open replica');
    world.stores.flushMs = 2_000;
    former.step({ kind: 'leader-reachable', node: nodeId(1) });
    const at = { stream: former.state.streams, leaderEpoch: leaderEpoch(1) };
    const none = offset(0);
    const response = {
      kind: 'start',
      from: none,
      epochStart: none,
      highWatermark: none,
      logStartOffset: offset(0),
    } as const;
    former.step({ kind: 'open-responded', ...at, response });
    const bytes = batch({ baseOffset: 0, epoch: 1 });
    former.appendReplicated({ ...at, baseOffset: none, bytes, highWatermark: none });
    expect(emitted).toContain('DISK_FULL');

    world.disk.capacityBytes = capacityBytes;
    await world.time.runUntil(
      () => ![undefined, former].includes([...manager.replicas()][0]),
      10_000,
    );
    expect([...manager.replicas()].map(({ state }) => state.verifiedEpoch)).toEqual([1]);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.get(former)?.metadata.verifiedEpoch).toBe(1);
  });
});
