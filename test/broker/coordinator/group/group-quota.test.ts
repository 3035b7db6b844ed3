import { describe, expect, it } from 'vitest';
import { producerId } from '../../../../proto/model/ids.ts';
import { producerEpoch } from '../../../../proto/model/offset.ts';
import { withStateQuota } from '../../../support/state-pools.ts';
import {
  commitRequest,
  FakeConnection,
  key,
  loadCoordinator,
  orCode,
} from './coordinator-fixture.ts';
import { imageWithTopics, joinRequest } from './group-builders.ts';

const transaction = { producerId: producerId(1), producerEpoch: producerEpoch(0) };
const reset = commitRequest('', -1, 1);

describe("a group's charge", () => {
  it('moves to another principal only if that one makes the group larger', async () => {
    const { coordinator, settle, log } = await loadCoordinator();
    await settle(coordinator.commit('g', reset, 'shop'));
    await settle(coordinator.commit('g', commitRequest('', -1, 2), 'admin'));
    expect([...coordinator.pool.byOwner.keys()]).toEqual(['shop']);
    coordinator.join('g', joinRequest('m', ['a']), new FakeConnection(), 'hr');
    await settle(coordinator.read('g', () => undefined));
    expect([...coordinator.pool.byOwner.keys()]).toEqual(['hr']);
    expect((await loadCoordinator(log.batches)).coordinator.pool.byOwner).toEqual(
      coordinator.pool.byOwner,
    );
  });

  it('ends with the group, however that goes', async () => {
    const { coordinator, settle, log } = await loadCoordinator();
    for (const group of ['deleted', 'emptied', 'expired'])
      await settle(coordinator.commit(group, reset, 'shop'));
    await settle(coordinator.commit('aborted', { ...reset, transaction }, 'shop'));
    await settle(coordinator.delete('deleted'));
    await settle(coordinator.deleteOffsets('emptied', [key]));
    await settle(coordinator.endTransaction('aborted', transaction.producerId, false));
    expect(await coordinator.readAll(({ group }) => group)).toEqual(['expired']);
    await settle(Promise.resolve(coordinator.expireOffsets({ nowMs: 2, retentionMs: 1 })));
    expect(coordinator.pool.byOwner.size).toBe(0);
    expect((await loadCoordinator(log.batches)).coordinator.pool.byOwner.size).toBe(0);
  });

  it('lets a transaction end, a member leave and a backup be restored over the quota', async () => {
    let image = imageWithTopics({ a: 2_000 });
    const { coordinator, settle, runFor } = await loadCoordinator([], () => image, 0);
    const stays = new FakeConnection();
    coordinator.join('wide', joinRequest('leaves', ['a']), new FakeConnection(), 'shop');
    coordinator.join('wide', joinRequest('stays', ['a']), stays, 'shop');
    await settle(coordinator.commit('g', { ...reset, transaction }, 'shop'));
    image = withStateQuota(image, 'shop', 1);
    coordinator.leave('wide', 'leaves');
    await runFor(400);
    expect(stays.assignments.at(-1)?.[1]).toBe(2_000);
    await settle(coordinator.endTransaction('g', transaction.producerId, true));
    expect(await orCode(coordinator.commit('g', { ...reset, transaction }, 'shop'))).toBe(
      'STATE_QUOTA_EXCEEDED',
    );
    expect(await settle(coordinator.commit('old', { ...reset, isRestore: true }, 'shop'))).toEqual([
      undefined,
    ]);
  });
});
