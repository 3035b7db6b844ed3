/**
 * Moves a group's coordinator again and again, sooner than any member's timeout
 * (rule sessions-last-their-timeout).
 */
import { ok } from 'node:assert';
import { currentMembers } from '../../../../broker/coordinator/group/core/group-state.ts';
import type { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import { FakeConnection, loadCoordinator, orCode } from './coordinator-fixture.ts';
import { classicJoin, joinRequest, pollRequest } from './group-builders.ts';

const sessionTimeoutMs = 45_000;

/** For each kind of member, a request that joins at first, and later shows that it is alive. */
const memberRequests = {
  'KIP-848': (coordinator) => coordinator.poll('g', pollRequest('m')),
  classic: (coordinator, isNew) =>
    isNew
      ? coordinator.classic.join(
          'g',
          classicJoin('m', { sessionTimeoutMs, rebalanceTimeoutMs: 600_000 }),
        )
      : coordinator.classic.heartbeat('g', { memberId: 'm', generation: 1 }),
  share: (coordinator, mayJoin) =>
    coordinator.share.heartbeat('g', {
      ...pollRequest('m'),
      topics: ['a'],
      sessionTimeoutMs,
      mayJoin,
    }),
  native: async (coordinator) =>
    coordinator.join('g', joinRequest('m', ['a'], { sessionTimeoutMs }), new FakeConnection()),
} satisfies Record<string, (coordinator: GroupCoordinator, isNew: boolean) => Promise<unknown>>;

/** The member reappears once, just before its timeout and a failover, and then dies. */
export async function runFailovers(
  kind: keyof typeof memberRequests,
  tenureMs: number,
): Promise<void> {
  let loaded = await loadCoordinator();
  const send = (isNew: boolean) => orCode<unknown>(memberRequests[kind](loaded.coordinator, isNew));
  const survives = async (ms: number): Promise<boolean> => {
    for (let left = ms; left > 0; left -= tenureMs) {
      await loaded.time.advance(1);
      loaded = await loadCoordinator(loaded.log.batches);
      await loaded.runFor(Math.min(left, tenureMs));
    }
    return [...loaded.coordinator.peekAll()].some((group) => currentMembers(group).has('m'));
  };
  await Promise.all([send(true), loaded.runFor(1_000)]);
  ok(
    await survives(sessionTimeoutMs - 1_000),
    'rule sessions-last-their-timeout: the member was removed before its timeout',
  );
  await loaded.settle(send(false));
  ok(
    await survives(sessionTimeoutMs - 1_000),
    'rule sessions-last-their-timeout: silence from before its last request counted',
  );
  ok(
    !(await survives(sessionTimeoutMs)),
    'rule sessions-last-their-timeout: failovers keep a dead member in its group',
  );
  ok(
    [...loaded.coordinator.peekAll()].every(({ waits }) => waits.size === 0),
    'a wait outlived its member',
  );
}
