import { describe, expect, it } from 'vitest';
import type { Acks } from '../../../proto/model/acks.ts';
import { type TailDamage, tailDamageKinds } from '../cluster/tail-damage.ts';
import { damageBelowCheckpoint, expectRepairFromElr, padded } from './damaged-leader.ts';
import { readAfterSemiSyncWrite, replicatedTopic } from './replicated-topic.ts';

/**
 * Acknowledges two records, kills all brokers, and restarts only the leader, with a damaged log.
 */
async function damagedLeaderReturns(acks: Acks, damage: TailDamage, config = {}) {
  const scene = await replicatedTopic({
    'segment.bytes': damage === 'missing segment' ? '4096' : '65536',
    ...config,
  });
  const { time, leader, follower, laggard, send } = scene;
  await send(padded('first'), acks);
  if (acks === 'semi-sync') laggard.pause();
  await send(padded('precious'), acks);
  // The leader is fenced last, so that it stays in the ELR.
  leader.pause();
  for (const node of acks === 'all' ? [laggard, follower, leader] : [follower, laggard, leader]) {
    node.kill();
    await time.advance(200);
  }
  leader.damageLogTails(damage);
  leader.start();
  laggard.start();
  await time.advance(5_000);
  return scene;
}

describe('a leader whose log is damaged below the last checkpoint', { tags: 'slow' }, () => {
  describe.each(['all', 'semi-sync'] as const)('at acks=%s', (acks) => {
    it.each(tailDamageKinds)('is repaired from an ELR member after a %s', (damage) =>
      expectRepairFromElr(acks, damage),
    );
  });

  it('lets a follower be elected after an append fails', async () => {
    const scene = await damageBelowCheckpoint('all', 'missing batch');
    const { time, follower, leaderId, send } = scene;
    follower.start();
    await send('second', 'leader');
    await time.advance(10_000);
    expect(leaderId()).toBe(follower.id);
  });

  it('keeps leading while no ELR member is up', async () => {
    const { time, leader, follower, leaderId } = await damageBelowCheckpoint('all', 'flipped bit');
    follower.start();
    await time.runUntil(() => leaderId() === leader.id, 5_000);
    follower.kill();
    await time.advance(200_000);
    expect(leaderId()).toBe(leader.id);
  });
});

describe('a replica that lost the end of its log in a crash', { tags: 'slow' }, () => {
  describe.each(['all', 'semi-sync'] as const)('at acks=%s', (acks) => {
    it.each(tailDamageKinds)('loses no acknowledged record after a %s', async (damage) => {
      const { time, cluster, follower, leaderId, send, readAll } = await damagedLeaderReturns(
        acks,
        damage,
      );
      expect(leaderId()).toBeUndefined();
      follower.start();
      await time.advance(5_000);
      await send('second', acks);
      expect((await readAll()).map((value) => value.trim())).toEqual([
        'first',
        'precious',
        'second',
      ]);
      expect(cluster.partitions()[0]?.state.unconfirmed).toEqual([]);
    });
  });

  it('is still not elected after a later clean restart', async () => {
    const { time, leader, leaderId } = await damagedLeaderReturns('all', 'flipped bit');
    leader.restart();
    await time.advance(30_000);
    expect([leader.starts, leaderId()]).toEqual([3, undefined]);
  });

  it('blocks the election on a named offline broker until an operator forces it', async () => {
    const { time, client, follower, leaderId } = await damagedLeaderReturns('all', 'flipped bit');
    const { partitions } = await time.complete(client.admin.describeTopic('t'), 30_000);
    expect(partitions[0]?.waitingFor).toContain(`broker ${follower.id} down`);
    await time.complete(
      client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }),
      30_000,
    );
    expect(leaderId()).toBeDefined();
  });

  it('does not delay the election when unclean.recovery is longest', async () => {
    const { leaderId } = await damagedLeaderReturns('all', 'flipped bit', {
      'unclean.recovery': 'longest',
    });
    expect(leaderId()).toBeDefined();
  });
});

describe('a linearizable read', { tags: 'slow' }, () => {
  it('includes a semi-sync write that was still above the high watermark', async () => {
    expect(await readAfterSemiSyncWrite()).toEqual(['first', 'second']);
  });
});
