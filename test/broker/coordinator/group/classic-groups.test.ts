import { describe, expect, it } from 'vitest';
import type { ClassicJoin } from '../../../../broker/coordinator/group/core/classic.ts';
import { encodeSubscription } from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import {
  commitRequest,
  FakeConnection,
  key,
  loadCoordinator,
  orCode,
} from './coordinator-fixture.ts';
import { classicJoin, joinRequest } from './group-builders.ts';

function protocols(topic: string, ...names: string[]) {
  return names.map((name) => ({ name, metadata: encodeSubscription([topic]) }));
}

async function openCoordinator(batches?: readonly Buffer[]) {
  const loaded = await loadCoordinator(batches);
  const { classic } = loaded.coordinator;
  return {
    ...loaded,
    /** Settles the first join of an empty group, which waits for more members. */
    afterDelay: async <Result>(joining: Promise<Result>) => {
      await loaded.runFor(1_000);
      return loaded.settle(joining);
    },
    join: (memberId: string, overrides: Partial<ClassicJoin> = {}, group = 'g') =>
      orCode(classic.join(group, classicJoin(memberId, overrides))),
    sync: (memberId: string, generation: number, ...assignees: string[]) =>
      orCode(
        classic
          .sync('g', {
            memberId,
            generation,
            assignments: new Map(assignees.map((name) => [name, Buffer.from(`for ${name}`)])),
          })
          .then(({ assignment }) => assignment.toString()),
      ),
    beat: (memberId: string, generation: number, instanceId = '') =>
      loaded.settle(orCode(classic.heartbeat('g', { memberId, generation, instanceId }))),
  };
}

const again = { isNew: false };

/** Generation 2, led by the dynamic member x. Member y has the instance ID i. */
async function stableGroup() {
  const group = await openCoordinator();
  const { join, sync, settle } = group;
  await group.afterDelay(join('x'));
  await settle(Promise.all([join('y', { instanceId: 'i' }), join('x', again)]));
  expect(await settle(Promise.all([sync('y', 2), sync('x', 2, 'x', 'y')]))).toEqual([
    'for y',
    'for x',
  ]);
  return group;
}

describe('classic groups', () => {
  it('limits the member data of all groups together, also after a failover', {
    tags: 'slow',
  }, async () => {
    const large = {
      rebalanceTimeoutMs: 60_000,
      sessionTimeoutMs: 60_000,
      protocols: [{ name: 'range', metadata: Buffer.alloc(3_700_000) }],
    };
    const full = 'STATE_QUOTA_EXCEEDED';
    const first = await openCoordinator();
    for (let at = 0; at < 10; at++) await first.afterDelay(first.join('x', large, `g${at}`));
    expect(await first.settle(first.join('x', large))).toBe(full);
    const { coordinator, join, settle, afterDelay } = await openCoordinator(first.log.batches);
    const assignments = new Map([['x', Buffer.alloc(3_000_000)]]);
    await settle(coordinator.classic.sync('g1', { memberId: 'x', generation: 1, assignments }));
    expect(
      await settle(
        orCode(coordinator.classic.sync('g0', { memberId: 'x', generation: 1, assignments })),
      ),
    ).toBe(full);
    await settle(coordinator.removeMembers('g1', [{ memberId: 'x', instanceId: '' }]));
    expect(await afterDelay(join('x', large))).toMatchObject({ generation: 1 });
  });

  it('starts a generation when all have rejoined, and lists the members only to the leader', async () => {
    const { join, beat, settle } = await stableGroup();
    const third = join('z');
    expect(await beat('x', 2)).toBe('REBALANCE_IN_PROGRESS');
    expect(await settle(Promise.all([join('x', again), join('y', again), third]))).toMatchObject([
      { generation: 3, leader: 'x', members: { length: 3 } },
      { generation: 3, members: [] },
      { generation: 3, members: [] },
    ]);
    expect(await beat('x', 2)).toBe('STALE_GENERATION');
  });

  it('chooses the protocol that most members prefer among those that all support', async () => {
    const { join, settle, afterDelay } = await openCoordinator();
    const first = { protocols: protocols('a', 'range', 'sticky') };
    const later = { protocols: protocols('a', 'custom', 'sticky', 'range') };
    await afterDelay(join('x', first));
    const [view] = await settle(
      Promise.all([join('y', later), join('z', later), join('x', { ...first, ...again })]),
    );
    expect(view).toMatchObject({ protocol: 'sticky' });
  });

  it.each<[string, Partial<ClassicJoin>]>([
    ['INCONSISTENT_GROUP_PROTOCOL', { protocolType: 'connect' }],
    ['INCONSISTENT_GROUP_PROTOCOL', { protocols: protocols('a', 'sticky') }],
    ['INVALID_SESSION_TIMEOUT', { sessionTimeoutMs: 1_800_001 }],
    ['GROUP_MAX_SIZE_REACHED', { protocols: [{ name: 'range', metadata: Buffer.alloc(4 << 20) }] }],
    ['UNKNOWN_MEMBER', again],
  ])('rejects a join with %s without disturbing the group', async (code, overrides) => {
    const { join, beat, settle } = await stableGroup();
    expect(await settle(join('z', overrides))).toBe(code);
    expect(await beat('x', 2)).toBeUndefined();
  });

  it('rebalances when a restarted static member changes which protocol wins the vote', async () => {
    const { join, sync, settle, afterDelay } = await openCoordinator();
    await afterDelay(join('x', { instanceId: 'i' }));
    await settle(sync('x', 1));
    const upgraded = { instanceId: 'i', protocols: protocols('a', 'sticky', 'range') };
    expect(await settle(join('x2', upgraded))).toMatchObject({ generation: 2, protocol: 'sticky' });
  });

  it('does not rebalance for a follower that only changes its session timeout', async () => {
    const { join, beat } = await stableGroup();
    void join('y', { ...again, sessionTimeoutMs: 4_000 });
    expect(await beat('x', 2)).toBeUndefined();
  });

  it('lets a static member restart without a rebalance, and fences its old process', async () => {
    const { join, sync, beat, settle } = await stableGroup();
    expect(await settle(join('y2', { instanceId: 'i' }))).toMatchObject({ generation: 2 });
    expect(await settle(sync('y2', 2))).toBe('for y');
    expect([await beat('x', 2), await beat('y', 2, 'i')]).toEqual([
      undefined,
      'FENCED_INSTANCE_ID',
    ]);
  });

  it('rebalances when a static member restarts with other topics', async () => {
    const { join, beat } = await stableGroup();
    void join('y2', { instanceId: 'i', protocols: protocols('b', 'range') });
    expect(await beat('x', 2)).toBe('REBALANCE_IN_PROGRESS');
  });

  it('removes a dynamic member that misses the rebalance timeout, but keeps a static one', async () => {
    const { join, beat, settle, runFor } = await stableGroup();
    const third = join('z');
    for (let round = 0; round < 3; round++) {
      await beat('x', 2);
      await beat('y', 2);
      await runFor(2_000);
    }
    expect(await settle(third)).toMatchObject({
      leader: 'z',
      members: [{ memberId: 'y' }, { memberId: 'z' }],
    });
  });

  it('restarts the rebalance if the leader never sends an assignment', async () => {
    const { join, sync, beat, settle, runFor } = await stableGroup();
    await settle(Promise.all([join('x', again), join('y', again)]));
    const waiting = sync('y', 3);
    for (let round = 0; round < 3; round++) {
      await beat('x', 3);
      await runFor(2_000);
    }
    expect([await settle(waiting), await beat('x', 3)]).toEqual([
      'REBALANCE_IN_PROGRESS',
      'UNKNOWN_MEMBER',
    ]);
  });

  it('keeps its generation and assignments in a failover, and still expires silent members', async () => {
    const { sync, beat, settle, runFor } = await openCoordinator((await stableGroup()).log.batches);
    await runFor(2_000);
    expect(await settle(sync('x', 2))).toBe('for x');
    await runFor(2_000);
    expect([await beat('x', 2), await beat('y', 2)]).toEqual([
      'REBALANCE_IN_PROGRESS',
      'UNKNOWN_MEMBER',
    ]);
  });

  it('finishes a rebalance that a failover interrupted', async () => {
    const old = await stableGroup();
    const waiting = old.join('z');
    await old.runFor(200);
    old.coordinator.close();
    expect(await waiting).toBe('NOT_COORDINATOR');
    const { join, settle } = await openCoordinator(old.log.batches);
    const [view] = await settle(
      Promise.all(['x', 'y', 'z'].map((memberId) => join(memberId, again))),
    );
    expect(view).toMatchObject({ generation: 3, members: { length: 3 } });
  });

  it('accepts commits until the next generation begins, and again once it is assigned', async () => {
    const { coordinator, join, sync, settle } = await stableGroup();
    const commit = async (generation: number) =>
      (await settle(coordinator.commit('g', commitRequest('y', generation, 1))))[0];
    void join('x', again);
    expect(await commit(2)).toBeUndefined();
    await settle(join('y', again));
    expect([await commit(2), await commit(3)]).toEqual([
      'STALE_GENERATION',
      'REBALANCE_IN_PROGRESS',
    ]);
    await settle(sync('x', 3));
    expect(await commit(3)).toBeUndefined();
  });

  it('starts its first generation although its only member was replaced while waiting for it', async () => {
    const { join, afterDelay } = await openCoordinator();
    void join('x', { instanceId: 'i' });
    expect(await afterDelay(join('y', { instanceId: 'i' }))).toMatchObject({
      generation: 1,
      leader: 'y',
    });
  });

  it('changes protocol only while it is empty if its assignments are opaque, and keeps its offsets', async () => {
    const { coordinator, join, settle } = await stableGroup();
    const joinNatively = () => coordinator.join('g', joinRequest('n', ['a']), new FakeConnection());
    await settle(coordinator.commit('g', commitRequest('x', 2, 7)));
    expect(joinNatively).toThrow('cannot change protocol');
    await settle(
      coordinator.removeMembers('g', [
        { memberId: 'x', instanceId: '' },
        { memberId: '', instanceId: 'i' },
      ]),
    );
    joinNatively();
    expect(await settle(join('z', { protocolType: 'connect' }))).toBe(
      'INCONSISTENT_GROUP_PROTOCOL',
    );
    expect(await settle(coordinator.read('g', (state) => state?.offsets.get(key)?.offset))).toBe(7);
  });
});
