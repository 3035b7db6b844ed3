import { describe, expect, it } from 'vitest';
import { reconnectGraceMs } from '../../../../broker/coordinator/group/core/sessions.ts';
import { FakeConnection, loadCoordinator } from './coordinator-fixture.ts';
import { runFailovers } from './failover-run.ts';
import { joinRequest } from './group-builders.ts';

describe('member reconnection', () => {
  it('does not send a stale assignment to an expired member that rejoins before the commit', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const [broken, again, other] = [
      new FakeConnection(),
      new FakeConnection(),
      new FakeConnection(),
    ];
    coordinator.join('g', joinRequest('m1', ['a']), broken);
    coordinator.join('g', joinRequest('m2', ['a']), other);
    coordinator.disconnected('g', 'm1', broken);
    await time.advance(reconnectGraceMs);
    coordinator.onTimer();
    coordinator.join('g', joinRequest('m1', ['a']), again);
    await time.advance(1);
    log.acknowledge();
    expect(other.assignments).toContainEqual([3, 4]);
    expect(again.assignments).toEqual([[4, 0]]);
  });

  it('ignores the late close of a connection that was already replaced', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const [old, fresh] = [new FakeConnection(), new FakeConnection()];
    for (const connection of [old, fresh])
      coordinator.join('g', joinRequest('m1', ['a']), connection);
    coordinator.disconnected('g', 'm1', old);
    await time.advance(reconnectGraceMs);
    log.acknowledge();
    coordinator.onTimer();
    expect(old).toMatchObject({ assignments: [], ended: { code: 'CANCELLED' } });
    expect(fresh).toMatchObject({ assignments: [[1, 4]], ended: undefined });
  });

  it('reassigns the partitions of a member that does not reconnect after a failover', async () => {
    const before = await loadCoordinator();
    before.coordinator.join(
      'g',
      joinRequest('m1', ['a'], { sessionTimeoutMs: 1_000 }),
      new FakeConnection(),
    );
    await before.time.advance(1);
    const { time, log, coordinator } = await loadCoordinator(before.log.batches);
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m2', ['a']), connection);
    await time.advance(1_001);
    coordinator.onTimer();
    await time.advance(1);
    log.acknowledge();
    expect(connection.assignments.map(([, held]) => held)).toEqual([0, 4]);
  });
});

describe('static members', () => {
  const sessionTimeoutMs = 1_000;
  const staticJoin = (memberId: string, generation = 0, instanceId = 'one') =>
    joinRequest(memberId, ['a'], { instanceId, generation, sessionTimeoutMs });
  const replacedMessage = 'replaced by another process';
  const retryMessage = 'waiting for it to reconnect';

  it('does not let a process from a since-deleted group displace the running instance', async () => {
    const { coordinator } = await loadCoordinator();
    const connection = new FakeConnection();
    coordinator.join('g', staticJoin('new'), connection);
    expect(() => coordinator.join('g', staticJoin('old', 7), new FakeConnection())).toThrow(
      replacedMessage,
    );
    expect(connection.ended).toBeUndefined();
  });

  it('does not let an old process take over by reaching a new coordinator first', async () => {
    const before = await loadCoordinator();
    before.coordinator.join('g', staticJoin('new'), new FakeConnection());
    await before.time.advance(1);
    const { coordinator } = await loadCoordinator(before.log.batches);
    const rejoin = () => coordinator.join('g', staticJoin('old', 7), new FakeConnection());
    expect(rejoin).toThrow(retryMessage);
    const connection = new FakeConnection();
    coordinator.join('g', staticJoin('new', 1), connection);
    coordinator.disconnected('g', 'new', connection);
    expect(rejoin).toThrow(replacedMessage);
  });

  it('does not fence the running instance when data loss resurrects its predecessor', async () => {
    const before = await loadCoordinator();
    const others = ['a', 'b', 'c', 'd'];
    for (const name of others)
      before.coordinator.join('g', staticJoin(name, 0, name), new FakeConnection());
    before.coordinator.join('g', staticJoin('old'), new FakeConnection());
    await before.time.advance(1);
    const { time, coordinator } = await loadCoordinator(before.log.batches);
    coordinator.join('g', staticJoin('a', 6, 'a'), new FakeConnection());
    const rejoin = () => coordinator.join('g', staticJoin('new', 6), new FakeConnection());
    expect(rejoin).toThrow(retryMessage);
    await time.advance(sessionTimeoutMs);
    coordinator.onTimer();
    expect(rejoin).not.toThrow();
  });
});

describe('a coordinator that keeps moving', () => {
  it.each([
    ['KIP-848', 2_000],
    ['classic', 5_000],
    ['share', 10_000],
    ['native', 30_000],
  ] as const)(
    'removes a dead %s member but not a live one, with a move every %i ms',
    { tags: 'slow' },
    async (kind, tenureMs) => {
      await expect(runFailovers(kind, tenureMs)).resolves.toBeUndefined();
    },
  );
});
