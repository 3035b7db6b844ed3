import { describe, expect, it } from 'vitest';
import type { ShareHeartbeat } from '../../../../broker/coordinator/group/core/share.ts';
import { FakeConnection, loadCoordinator, orCode } from './coordinator-fixture.ts';

function heartbeat(memberId: string, fields: Partial<ShareHeartbeat> = {}): ShareHeartbeat {
  return {
    memberId,
    clientId: '',
    clientHost: '',
    sessionTimeoutMs: 2_000,
    topics: ['a', 'missing'],
    mayJoin: true,
    ...fields,
  };
}

const steady = { topics: undefined, mayJoin: false };
const wholeTopic = [{ topic: 'a', partitions: [0, 1, 2, 3] }];

describe('ShareGroups', () => {
  it('shares partitions between members, and writes nothing for a plain heartbeat', async () => {
    const { coordinator, settle, log } = await loadCoordinator();
    for (const memberId of ['m', 'n', 'm'])
      expect(await settle(coordinator.share.heartbeat('q', heartbeat(memberId)))).toMatchObject(
        wholeTopic,
      );
    expect(log.batches).toHaveLength(2);
  });

  it('keeps members across a failover, and forgets the group when the last one expires', async () => {
    const first = await loadCoordinator();
    for (const memberId of ['m', 'silent'])
      await first.settle(first.coordinator.share.heartbeat('q', heartbeat(memberId)));
    const { coordinator, settle, runFor } = await loadCoordinator(first.log.batches);
    await runFor(1_400);
    expect(await settle(coordinator.share.heartbeat('q', heartbeat('m', steady)))).toMatchObject(
      wholeTopic,
    );
    await runFor(1_400);
    expect(await settle(coordinator.share.members('q'))).toMatchObject([{ memberId: 'm' }]);
    await runFor(1_400);
    expect(await settle(orCode(coordinator.share.heartbeat('q', heartbeat('m', steady))))).toBe(
      'UNKNOWN_MEMBER',
    );
    expect([...coordinator.peekAll()]).toEqual([]);
  });

  it('does not mix workers and consumers in one group', async () => {
    const { coordinator, settle } = await loadCoordinator();
    const consumer = {
      memberId: 'c',
      instanceId: '',
      clientId: '',
      subscription: { topics: ['a'], pattern: '' },
      sessionTimeoutMs: 2_000,
      assignor: '',
      generation: 0,
    };
    await settle(coordinator.share.heartbeat('q', heartbeat('m')));
    expect(() => coordinator.join('q', consumer, new FakeConnection())).toThrow(
      'use the share protocol',
    );
    coordinator.join('g', consumer, new FakeConnection());
    expect(await settle(orCode(coordinator.share.heartbeat('g', heartbeat('m'))))).toBe(
      'INCONSISTENT_GROUP_PROTOCOL',
    );
  });

  it('limits the subscriptions of a group', async () => {
    const { coordinator, settle } = await loadCoordinator();
    const topics = Array.from({ length: 1_000 }, (_, index) => `t${index}`);
    for (let index = 0; index < 20; index++)
      await settle(coordinator.share.heartbeat('q', heartbeat(`m${index}`, { topics })));
    expect(await settle(orCode(coordinator.share.heartbeat('q', heartbeat('late'))))).toBe(
      'GROUP_MAX_SIZE_REACHED',
    );
  });
});
