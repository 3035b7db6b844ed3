import { describe, expect, it } from 'vitest';
import type { ShareHeartbeat } from '../../../../broker/coordinator/group/core/share.ts';
import { FakeConnection, loadShard, orCode } from './shard-fixture.ts';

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
    const { shard, settle, log } = await loadShard();
    for (const memberId of ['m', 'n', 'm'])
      expect(await settle(shard.share.heartbeat('q', heartbeat(memberId)))).toMatchObject(
        wholeTopic,
      );
    expect(log.batches).toHaveLength(2);
  });

  it('keeps members across a failover, and forgets the group when the last one expires', async () => {
    const first = await loadShard();
    for (const memberId of ['m', 'silent'])
      await first.settle(first.shard.share.heartbeat('q', heartbeat(memberId)));
    const { shard, settle, runFor } = await loadShard(first.log.batches);
    await runFor(1_400);
    expect(await settle(shard.share.heartbeat('q', heartbeat('m', steady)))).toMatchObject(
      wholeTopic,
    );
    await runFor(1_400);
    expect(await settle(shard.share.members('q'))).toMatchObject([{ memberId: 'm' }]);
    await runFor(1_400);
    expect(await settle(orCode(shard.share.heartbeat('q', heartbeat('m', steady))))).toBe(
      'UNKNOWN_MEMBER',
    );
    expect([...shard.peekAll()]).toEqual([]);
  });

  it('does not mix workers and consumers in one group', async () => {
    const { shard, settle } = await loadShard();
    const consumer = {
      memberId: 'c',
      instanceId: '',
      clientId: '',
      subscription: { topics: ['a'], pattern: '' },
      sessionTimeoutMs: 2_000,
      assignor: '',
      generation: 0,
    };
    await settle(shard.share.heartbeat('q', heartbeat('m')));
    expect(() => shard.join('q', consumer, new FakeConnection())).toThrow('use the share protocol');
    shard.join('g', consumer, new FakeConnection());
    expect(await settle(orCode(shard.share.heartbeat('g', heartbeat('m'))))).toBe(
      'INCONSISTENT_GROUP_PROTOCOL',
    );
  });

  it('limits the subscriptions of a group', async () => {
    const { shard, settle } = await loadShard();
    const topics = Array.from({ length: 1_000 }, (_, index) => `t${index}`);
    for (let index = 0; index < 20; index++)
      await settle(shard.share.heartbeat('q', heartbeat(`m${index}`, { topics })));
    expect(await settle(orCode(shard.share.heartbeat('q', heartbeat('late'))))).toBe(
      'GROUP_MAX_SIZE_REACHED',
    );
  });
});
