import { describe, expect, it } from 'vitest';
import { reconnectGraceMs } from '../../../../broker/coordinator/group/core/sessions.ts';
import { runFailovers } from './failover-run.ts';
import { joinRequest } from './group-builders.ts';
import { FakeConnection, loadShard } from './shard-fixture.ts';

describe('member reconnection', () => {
  it('does not send a stale assignment to an expired member that rejoins before the commit', async () => {
    const { time, log, shard } = await loadShard();
    const [broken, again, other] = [
      new FakeConnection(),
      new FakeConnection(),
      new FakeConnection(),
    ];
    shard.join('g', joinRequest('m1', ['a']), broken);
    shard.join('g', joinRequest('m2', ['a']), other);
    shard.disconnected('g', 'm1', broken);
    await time.advance(reconnectGraceMs);
    shard.tick();
    shard.join('g', joinRequest('m1', ['a']), again);
    await time.advance(1);
    log.acknowledge();
    expect(other.assignments).toContainEqual([3, 4]);
    expect(again.assignments).toEqual([[4, 0]]);
  });

  it('ignores the late close of a connection that was already replaced', async () => {
    const { time, log, shard } = await loadShard();
    const [old, fresh] = [new FakeConnection(), new FakeConnection()];
    for (const connection of [old, fresh]) shard.join('g', joinRequest('m1', ['a']), connection);
    shard.disconnected('g', 'm1', old);
    await time.advance(reconnectGraceMs);
    log.acknowledge();
    shard.tick();
    expect(old).toMatchObject({ assignments: [], ended: { code: 'CANCELLED' } });
    expect(fresh).toMatchObject({ assignments: [[1, 4]], ended: undefined });
  });

  it('reassigns the partitions of a member that does not reconnect after a failover', async () => {
    const before = await loadShard();
    before.shard.join(
      'g',
      joinRequest('m1', ['a'], { sessionTimeoutMs: 1_000 }),
      new FakeConnection(),
    );
    await before.time.advance(1);
    const { time, log, shard } = await loadShard(before.log.batches);
    const connection = new FakeConnection();
    shard.join('g', joinRequest('m2', ['a']), connection);
    await time.advance(1_001);
    shard.tick();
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
    const { shard } = await loadShard();
    const connection = new FakeConnection();
    shard.join('g', staticJoin('new'), connection);
    expect(() => shard.join('g', staticJoin('old', 7), new FakeConnection())).toThrow(
      replacedMessage,
    );
    expect(connection.ended).toBeUndefined();
  });

  it('does not let an old process take over by reaching a new coordinator first', async () => {
    const before = await loadShard();
    before.shard.join('g', staticJoin('new'), new FakeConnection());
    await before.time.advance(1);
    const { shard } = await loadShard(before.log.batches);
    const rejoin = () => shard.join('g', staticJoin('old', 7), new FakeConnection());
    expect(rejoin).toThrow(retryMessage);
    const connection = new FakeConnection();
    shard.join('g', staticJoin('new', 1), connection);
    shard.disconnected('g', 'new', connection);
    expect(rejoin).toThrow(replacedMessage);
  });

  it('does not fence the running instance when data loss resurrects its predecessor', async () => {
    const before = await loadShard();
    const others = ['a', 'b', 'c', 'd'];
    for (const name of others)
      before.shard.join('g', staticJoin(name, 0, name), new FakeConnection());
    before.shard.join('g', staticJoin('old'), new FakeConnection());
    await before.time.advance(1);
    const { time, shard } = await loadShard(before.log.batches);
    shard.join('g', staticJoin('a', 6, 'a'), new FakeConnection());
    const rejoin = () => shard.join('g', staticJoin('new', 6), new FakeConnection());
    expect(rejoin).toThrow(retryMessage);
    await time.advance(sessionTimeoutMs);
    shard.tick();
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
