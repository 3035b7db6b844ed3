import { describe, expect, it } from 'vitest';
import type { PartitionKey } from '../../../../proto/model/ids.ts';
import { liveHeapBytes } from '../../../support/live-heap.ts';
import { commitRequest, FakeConnection, loadCoordinator } from './coordinator-fixture.ts';
import { imageWithTopics, joinRequest } from './group-builders.ts';

describe('group coordinator with its __groups partition below min ISR', () => {
  it('rejects group changes without evicting members until the ISR recovers', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a'], { sessionTimeoutMs: 2_000 }), connection);
    await time.advance(1);
    log.acknowledge();
    log.isWritable = false;
    await expect(coordinator.commit('g', commitRequest('m1', 1, 7))).rejects.toMatchObject({
      code: 'NOT_ENOUGH_REPLICAS',
      outcome: 'not-written',
    });
    expect(() => coordinator.join('g', joinRequest('m2', ['a']), new FakeConnection())).toThrow(
      'too few in-sync replicas',
    );
    coordinator.topicsChanged();
    for (let ms = 0; ms < 3_000; ms += 200) {
      coordinator.heartbeat('g', 'm1');
      await time.advance(200);
      coordinator.onTimer();
    }
    expect(log.batches.length).toBe(1);
    expect(connection.ended).toBeUndefined();
    log.isWritable = true;
    coordinator.onTimer();
    const committing = coordinator.commit('g', commitRequest('m1', 1, 7));
    await time.advance(1);
    log.acknowledge();
    expect(await committing).toEqual([undefined]);
  });

  it('applies leaves and partition releases once the log is writable again', async () => {
    const { time, log, coordinator, failures } = await loadCoordinator();
    const [leaving, staying] = [new FakeConnection(), new FakeConnection()];
    const settled = async (): Promise<void> => {
      await time.advance(1);
      log.acknowledge();
    };
    coordinator.join('g', joinRequest('m1', ['a']), staying);
    await settled();
    coordinator.join('g', joinRequest('m2', ['a']), leaving);
    await settled();
    log.isWritable = false;
    const owned = { memberId: 'm1', generation: 2, partitions: new Set<PartitionKey>() };
    expect(coordinator.reportOwned('g', owned)).toBe(false);
    coordinator.leave('g', 'm2');
    coordinator.onTimer();
    await time.advance(1);
    expect([log.batches.length, leaving.ended, staying.ended]).toEqual([2, undefined, undefined]);
    log.isWritable = true;
    expect(coordinator.reportOwned('g', owned)).toBe(true);
    await settled();
    expect(leaving.assignments.at(-1)?.[1]).toBe(2);
    coordinator.onTimer();
    await settled();
    expect(leaving.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
    expect(staying.assignments.at(-1)?.[1]).toBe(4);
    expect(failures).toEqual([]);
  });

  it('responds to no heartbeat or read once the broker lease has expired', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    log.acknowledge();
    log.isWritable = false;
    log.isLeaseHeld = false;
    let isAnswered = false;
    coordinator.heartbeat('g', 'm1', () => (isAnswered = true));
    await expect(coordinator.read('g', () => 0)).rejects.toMatchObject({
      code: 'NOT_ENOUGH_REPLICAS',
    });
    await time.advance(1);
    expect([log.batches.length, isAnswered, connection.ended]).toEqual([1, false, undefined]);
  });

  it('rejects a rejoin until it can send the assignment', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    coordinator.join('g', joinRequest('m1', ['a']), new FakeConnection());
    await time.advance(1);
    log.acknowledge();
    log.isWritable = false;
    log.isLeaseHeld = false;
    const connection = new FakeConnection();
    expect(() => coordinator.join('g', joinRequest('m1', ['a']), connection)).toThrow(
      'too few in-sync replicas',
    );
    log.isLeaseHeld = true;
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    expect(connection.assignments).toEqual([[1, 4]]);
  });

  it('does not let reads and rejoins pile up behind a stalled write', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const join = (connection = new FakeConnection()): void =>
      coordinator.join('g', joinRequest('m1', ['a']), connection);
    join();
    await time.advance(1);
    log.isWritable = false;
    await expect(coordinator.read('g', () => 0)).rejects.toMatchObject({
      code: 'NOT_ENOUGH_REPLICAS',
    });
    const connection = new FakeConnection();
    expect(() => {
      for (let count = 0; count < 20_000; count++) join(connection);
    }).toThrow(expect.objectContaining({ code: 'OVERLOADED' }));
    expect(connection.assignments).toEqual([]);
    log.acknowledge();
    expect(connection.assignments.at(-1)).toEqual([1, 4]);
  });

  it('does not copy the assignment for each rejoin behind a stalled write', {
    tags: 'slow',
  }, async () => {
    const image = imageWithTopics({ a: 2_000 });
    const { time, log, coordinator } = await loadCoordinator([], () => image);
    const connection = new FakeConnection();
    const join = (): void => coordinator.join('g', joinRequest('m1', ['a']), connection);
    join();
    await time.advance(1);
    log.isWritable = false;
    const before = liveHeapBytes();
    for (let count = 0; count < 200; count++) join();
    expect(liveHeapBytes() - before).toBeLessThan(2_000_000);
    log.acknowledge();
    expect(connection.assignments.at(-1)).toEqual([1, 2_000]);
  });

  it('removes a leaving member once the log is writable, even if it kept heartbeating', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const [leaving, staying] = [new FakeConnection(), new FakeConnection()];
    coordinator.join('g', joinRequest('m1', ['a']), leaving);
    coordinator.join('g', joinRequest('m2', ['a']), staying);
    await time.advance(1);
    log.acknowledge();
    log.isWritable = false;
    coordinator.leave('g', 'm1');
    coordinator.heartbeat('g', 'm1');
    log.isWritable = true;
    coordinator.onTimer();
    await time.advance(1);
    log.acknowledge();
    expect(staying.assignments.at(-1)?.[1]).toBe(4);
    expect(leaving.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
  });
});
