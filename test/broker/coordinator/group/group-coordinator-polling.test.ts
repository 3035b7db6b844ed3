import { describe, expect, it } from 'vitest';
import type { Poll } from '../../../../broker/coordinator/group/core/polling.ts';
import {
  commitRequest,
  FakeConnection,
  key,
  loadCoordinator,
  orCode,
} from './coordinator-fixture.ts';
import { joinRequest } from './group-builders.ts';

async function openCoordinator(batches?: readonly Buffer[]) {
  const loaded = await loadCoordinator(batches);
  const poll = (memberId: string, epoch: number, changes: Partial<Poll> = {}) =>
    loaded.settle(
      loaded.coordinator.poll('g', {
        memberId,
        epoch,
        instanceId: '',
        clientId: '',
        clientHost: '',
        ...changes,
      }),
    );
  const join = (memberId: string, changes: Partial<Poll> = {}) =>
    poll(memberId, 0, { topics: ['a'], rebalanceTimeoutMs: 2_000, ...changes });
  return { ...loaded, poll, join };
}

describe('KIP-848 members', () => {
  it('receive a partition only after its owner has released it, which fences that owner', async () => {
    const { coordinator, settle, poll, join } = await openCoordinator();
    const [x, y] = [await join('x'), await join('y')];
    const commit = () => settle(coordinator.commit('g', commitRequest('x', x.epoch, 1)));
    const revoking = await poll('x', x.epoch);
    expect(revoking).toMatchObject({ epoch: x.epoch, assigned: { length: 2 } });
    expect([y.assigned, (await poll('y', y.epoch)).assigned]).toEqual([[], undefined]);
    expect(await commit()).toEqual([undefined]);
    await poll('x', x.epoch, { owned: new Set(revoking.assigned) });
    expect((await poll('y', y.epoch)).assigned).toContain(key);
    expect(await commit()).toEqual(['STALE_MEMBER_EPOCH']);
  });

  it('can repeat a heartbeat whose response was lost in a failover, but are fenced at other epochs', async () => {
    const old = await openCoordinator();
    const { epoch } = await old.join('x');
    await old.join('y');
    const owned = new Set((await old.poll('x', epoch)).assigned);
    const lost = await old.poll('x', epoch, { owned });
    const { poll } = await openCoordinator(old.log.batches);
    expect(await poll('x', epoch, { owned })).toEqual(lost);
    expect(await orCode(poll('x', lost.epoch + 1))).toBe('FENCED_MEMBER_EPOCH');
  });

  it('are removed if they keep a revoked partition past the rebalance timeout', async () => {
    const { poll, join, runFor } = await openCoordinator();
    const [x, y] = [await join('x'), await join('y')];
    for (let round = 0; round < 2; round++) {
      await poll('x', x.epoch);
      await runFor(1_200);
    }
    expect(await orCode(poll('x', x.epoch))).toBe('UNKNOWN_MEMBER');
    expect((await poll('y', y.epoch)).assigned).toHaveLength(4);
  });

  it('are removed after 45 seconds without a heartbeat', async () => {
    const { poll, join, runFor } = await openCoordinator();
    const { epoch } = await join('x');
    await runFor(44_000);
    await poll('x', epoch);
    await runFor(45_200);
    expect(await orCode(poll('x', epoch))).toBe('UNKNOWN_MEMBER');
  });

  it('take over an instance ID and its partitions only after its member has left', async () => {
    const { poll, join } = await openCoordinator();
    const instanceId = { instanceId: 'i' };
    const { epoch, assigned } = await join('x', instanceId);
    expect(await orCode(join('x2', instanceId))).toBe('UNRELEASED_INSTANCE_ID');
    expect(await poll('x', -2, { ...instanceId, topics: [] })).toMatchObject({ epoch: -2 });
    expect(await join('x2', instanceId)).toMatchObject({ assigned });
    expect(await orCode(poll('x', epoch, instanceId))).toBe('FENCED_INSTANCE_ID');
  });

  it('share a group with native members', async () => {
    const { coordinator, poll, join } = await openCoordinator();
    const { epoch } = await join('x', { topics: undefined, pattern: '(^a{1})' });
    const native = new FakeConnection();
    coordinator.join('g', joinRequest('n', ['a']), native);
    await poll('x', epoch, { owned: new Set((await poll('x', epoch)).assigned) });
    await poll('x', -1);
    expect(native.assignments.map(([, count]) => count)).toEqual([0, 2, 4]);
  });

  it.each<[string, Partial<Poll>]>([
    ['UNSUPPORTED_ASSIGNOR', { assignor: 'sticky' }],
    ['INVALID_REGULAR_EXPRESSION', { pattern: '(' }],
    ['INVALID_REQUEST', { topics: undefined }],
  ])('get %s for a bad first heartbeat', async (code, changes) => {
    expect(await orCode((await openCoordinator()).join('x', changes))).toBe(code);
  });
});
