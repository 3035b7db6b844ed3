/** Moves a group's coordinator again and again, sooner than any member's timeout (S49). */
import { ok } from 'node:assert';
import { currentMembers } from '../../../../broker/coordinator/group/core/group-state.ts';
import type { GroupShard } from '../../../../broker/coordinator/group/group-shard.ts';
import { classicJoin, joinRequest, pollRequest } from './group-builders.ts';
import { FakeConnection, loadShard, orCode } from './shard-fixture.ts';

const sessionTimeoutMs = 45_000;

/** For each kind of member, a request that joins at first, and later shows that it is alive. */
const memberRequests = {
  'KIP-848': (shard) => shard.poll('g', pollRequest('m')),
  classic: (shard, isNew) =>
    isNew
      ? shard.classic.join('g', classicJoin('m', { sessionTimeoutMs, rebalanceTimeoutMs: 600_000 }))
      : shard.classic.heartbeat('g', { memberId: 'm', generation: 1 }),
  share: (shard, mayJoin) =>
    shard.share.heartbeat('g', { ...pollRequest('m'), topics: ['a'], sessionTimeoutMs, mayJoin }),
  native: async (shard) =>
    shard.join('g', joinRequest('m', ['a'], { sessionTimeoutMs }), new FakeConnection()),
} satisfies Record<string, (shard: GroupShard, isNew: boolean) => Promise<unknown>>;

/** The member reappears once, just before its timeout and a failover, and then dies. */
export async function runFailovers(
  kind: keyof typeof memberRequests,
  tenureMs: number,
): Promise<void> {
  let loaded = await loadShard();
  const send = (isNew: boolean) => orCode<unknown>(memberRequests[kind](loaded.shard, isNew));
  const survives = async (ms: number): Promise<boolean> => {
    for (let left = ms; left > 0; left -= tenureMs) {
      await loaded.time.advance(1);
      loaded = await loadShard(loaded.log.batches);
      await loaded.runFor(Math.min(left, tenureMs));
    }
    return [...loaded.shard.peekAll()].some((group) => currentMembers(group).has('m'));
  };
  await Promise.all([send(true), loaded.runFor(1_000)]);
  ok(await survives(sessionTimeoutMs - 1_000), 'S49 the member was removed before its timeout');
  await loaded.settle(send(false));
  ok(await survives(sessionTimeoutMs - 1_000), 'S49 silence from before its last request counted');
  ok(!(await survives(sessionTimeoutMs)), 'S49 failovers keep a dead member in its group');
  ok(
    [...loaded.shard.peekAll()].every(({ waits }) => waits.size === 0),
    'a wait outlived its member',
  );
}
