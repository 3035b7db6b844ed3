import { describe, expect, it } from 'vitest';
import type { ClassicJoin } from '../../../../broker/coordinator/group/core/classic.ts';
import {
  encodeAssignment,
  encodeSubscription,
} from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import { groupType } from '../../../../broker/coordinator/group/core/group-state.ts';
import type { Poll } from '../../../../broker/coordinator/group/core/polling.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { encodeCooperativeSubscription } from '../../../support/consumer-protocol.ts';
import { loadCoordinator, orCode } from './coordinator-fixture.ts';
import { classicJoin, pollRequest } from './group-builders.ts';
import { runMigration } from './migration-run.ts';

const everything = encodeAssignment([{ topic: 'a', partitions: [0, 1, 2, 3] }]);
const withUserData = Buffer.concat([everything.subarray(0, -1), Buffer.from([1, 7])]);
const assignor = (name: string) => ({ protocols: [{ name, metadata: encodeSubscription(['a']) }] });
const sender = { memberId: 'x', generation: 1 };

/** A stable classic group whose only member is x. */
async function classicGroup(overrides: Partial<ClassicJoin> = {}, assignment = everything) {
  const loaded = await loadCoordinator();
  const { coordinator, settle, runFor } = loaded;
  await Promise.all([coordinator.classic.join('g', classicJoin('x', overrides)), runFor(1_000)]);
  await settle(
    coordinator.classic.sync('g', { ...sender, assignments: new Map([['x', assignment]]) }),
  );
  return {
    ...loaded,
    type: () => Array.from(coordinator.peekAll(), groupType)[0],
    poll: (changes: Partial<Poll> = {}) =>
      settle(orCode(coordinator.poll('g', pollRequest('y', changes)))),
    beat: () => settle(orCode(coordinator.classic.heartbeat('g', sender))),
  };
}

describe('a live group that changes protocol', () => {
  it('gives each partition one owner, who alone can commit it, through random rolls and failovers', {
    tags: 'slow',
  }, async () => {
    let conversions = 0;
    for (let seed = 1; seed <= 4; seed++) conversions += await runMigration(seed);
    expect(conversions).toBeGreaterThan(8);
  });

  it.each<[string, Partial<ClassicJoin>, Buffer]>([
    ['another protocol type', { protocolType: 'connect' }, everything],
    ['custom assignor data', assignor('stream'), withUserData],
    ['a malformed assignment', {}, Buffer.from('opaque')],
  ])(
    'refuses a KIP-848 member, and is not disturbed, if it has %s',
    async (_, join, assignment) => {
      const { poll, beat, type } = await classicGroup(join, assignment);
      expect([await poll(), await beat(), type()]).toEqual(['UNKNOWN_GROUP', undefined, 'classic']);
    },
  );

  it('ignores the user data that librdkafka adds to a standard assignment', async () => {
    const { poll, type } = await classicGroup(assignor('cooperative-sticky'), withUserData);
    expect([await poll(), type()]).toMatchObject([{ assigned: [] }, 'consumer']);
  });

  it('stays classic if the first KIP-848 member is invalid', async () => {
    const { poll, type } = await classicGroup();
    expect([await poll({ topics: ['a'.repeat(300)] }), type()]).toEqual([
      'INVALID_REQUEST',
      'classic',
    ]);
  });

  it("hands a static classic member's partitions to its KIP-848 successor at once", async () => {
    const { poll } = await classicGroup({ instanceId: 'i' });
    expect(await poll({ instanceId: 'i' })).toMatchObject({ assigned: { length: 4 } });
  });

  it('rebalances at once for a member that joins just after the change', async () => {
    const { coordinator, poll } = await classicGroup();
    await poll();
    await poll({ memberId: 'z' });
    expect([...coordinator.peekAll()][0]?.members.get('z')?.target.size).toBe(1);
  });

  it('completes a join that was waiting at the classic barrier', async () => {
    const { coordinator, poll, settle } = await classicGroup();
    const joining = coordinator.classic.join('g', classicJoin('z'));
    await poll();
    expect(await settle(joining)).toMatchObject({ memberId: 'z', leader: '', protocol: 'range' });
  });

  it('refuses a classic member that shares no assignor with the other classic members', async () => {
    const { coordinator, poll, settle } = await classicGroup();
    await poll();
    const joining = coordinator.classic.join('g', classicJoin('z', assignor('sticky')));
    expect(await settle(orCode(joining))).toBe('INCONSISTENT_GROUP_PROTOCOL');
  });

  it('reveals no partitions to a classic member that may not describe their topic', async () => {
    const { coordinator, poll } = await classicGroup();
    await poll();
    const deny = (topics: readonly string[]) => {
      if (topics.includes('a')) throw new HighwaterError('PERMISSION_DENIED', 'denied');
    };
    await expect(
      coordinator.classic.join('g', classicJoin('z'), { principal: 'shop', authorizeTopics: deny }),
    ).rejects.toThrow('denied');
    await expect(
      coordinator.classic.sync(
        'g',
        { ...sender, assignments: new Map() },
        { principal: 'shop', authorizeTopics: deny },
      ),
    ).rejects.toThrow('denied');
  });

  it('becomes classic when its last KIP-848 member times out, and lets that member rejoin', async () => {
    const { poll, runFor, type } = await classicGroup({ sessionTimeoutMs: 1_800_000 });
    await poll();
    await runFor(45_200);
    expect([type(), await poll({ epoch: 4 })]).toEqual(['classic', 'UNKNOWN_MEMBER']);
    await poll();
    expect(type()).toBe('consumer');
  });
});

describe('a classic member that sends heartbeats but never rejoins', () => {
  it.each(['classic', 'mixed'])(
    'is removed from a %s group whose coordinator keeps moving',
    async (type) => {
      const first = await classicGroup();
      if (type === 'mixed') await first.poll();
      else void first.coordinator.classic.join('g', classicJoin('z'));
      await first.runFor(200);
      let { batches } = first.log;
      const codes = [];
      for (let move = 0; move < 5; move++) {
        const { coordinator, settle, runFor, log } = await loadCoordinator(batches);
        codes.push(await settle(orCode(coordinator.classic.heartbeat('g', sender))));
        await runFor(2_200);
        batches = log.batches;
      }
      expect(codes.slice(2)).toEqual(['REBALANCE_IN_PROGRESS', 'UNKNOWN_MEMBER', 'UNKNOWN_MEMBER']);
    },
  );
});

describe('a static cooperative member that restarts', () => {
  it.each([
    [[0], 1],
    [[0, 1], 2],
  ])(
    'causes a rebalance only if it was releasing a partition (it owned %j)',
    async (partitions, generation) => {
      const metadata = encodeCooperativeSubscription(['a'], [{ topic: 'a', partitions }]);
      const { coordinator, settle } = await classicGroup(
        { instanceId: 'i', protocols: [{ name: 'cooperative-sticky', metadata }] },
        encodeAssignment([{ topic: 'a', partitions: [0] }]),
      );
      const restart = classicJoin('z', { instanceId: 'i', ...assignor('cooperative-sticky') });
      expect(await settle(coordinator.classic.join('g', restart))).toMatchObject({ generation });
    },
  );
});
