import { describe, expect, it } from 'vitest';
import { producerId } from '../../../../proto/model/ids.ts';
import { producerEpoch } from '../../../../proto/model/offset.ts';
import { withStateQuota } from '../../../support/state-pools.ts';
import { imageWithTopics, joinRequest } from './group-builders.ts';
import { commitRequest, FakeConnection, key, loadShard, orCode } from './shard-fixture.ts';

const transaction = { producerId: producerId(1), producerEpoch: producerEpoch(0) };
const reset = commitRequest('', -1, 1);

describe("a group's charge", () => {
  it('moves to another principal only if that one makes the group larger', async () => {
    const { shard, settle, log } = await loadShard();
    await settle(shard.commit('g', reset, 'shop'));
    await settle(shard.commit('g', commitRequest('', -1, 2), 'admin'));
    expect([...shard.pool.byOwner.keys()]).toEqual(['shop']);
    shard.join('g', joinRequest('m', ['a']), new FakeConnection(), 'hr');
    await settle(shard.read('g', () => undefined));
    expect([...shard.pool.byOwner.keys()]).toEqual(['hr']);
    expect((await loadShard(log.batches)).shard.pool.byOwner).toEqual(shard.pool.byOwner);
  });

  it('ends with the group, however that goes', async () => {
    const { shard, settle, log } = await loadShard();
    for (const group of ['deleted', 'emptied', 'expired'])
      await settle(shard.commit(group, reset, 'shop'));
    await settle(shard.commit('aborted', { ...reset, transaction }, 'shop'));
    await settle(shard.delete('deleted'));
    await settle(shard.deleteOffsets('emptied', [key]));
    await settle(shard.endTransaction('aborted', transaction.producerId, false));
    expect(await shard.readAll(({ group }) => group)).toEqual(['expired']);
    await settle(Promise.resolve(shard.expireOffsets({ nowMs: 2, retentionMs: 1 })));
    expect(shard.pool.byOwner.size).toBe(0);
    expect((await loadShard(log.batches)).shard.pool.byOwner.size).toBe(0);
  });

  it('lets a transaction end, a member leave and a backup be restored over the quota', async () => {
    let image = imageWithTopics({ a: 2_000 });
    const { shard, settle, runFor } = await loadShard([], () => image, 0);
    const stays = new FakeConnection();
    shard.join('wide', joinRequest('leaves', ['a']), new FakeConnection(), 'shop');
    shard.join('wide', joinRequest('stays', ['a']), stays, 'shop');
    await settle(shard.commit('g', { ...reset, transaction }, 'shop'));
    image = withStateQuota(image, 'shop', 1);
    shard.leave('wide', 'leaves');
    await runFor(400);
    expect(stays.assignments.at(-1)?.[1]).toBe(2_000);
    await settle(shard.endTransaction('g', transaction.producerId, true));
    expect(await orCode(shard.commit('g', { ...reset, transaction }, 'shop'))).toBe(
      'STATE_QUOTA_EXCEEDED',
    );
    expect(await settle(shard.commit('old', { ...reset, isRestore: true }, 'shop'))).toEqual([
      undefined,
    ]);
  });
});
