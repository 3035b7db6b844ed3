import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import {
  decideReassignment,
  type Reassignment,
} from '../../../controller/state/core/reassignment.ts';
import { defaultUpkeep } from '../../../controller/state/core/upkeep.ts';
import { stayingReplicas } from '../../../proto/metadata/eligibility.ts';
import { minimumOf } from '../../../proto/metadata/partition-fault.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { DecisionWorld, fourBrokers, refusal } from './decision-world.ts';

const to = (...replicas: number[]): Reassignment => ({
  topic: 'orders',
  partition: partitionNumber(0),
  replicas: replicas.map(nodeId),
});

describe('a reassignment', () => {
  it('grows, waits until the added replica is in sync, then drops the other', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1, 2, 4, 3],
      adding: [4],
      removing: [3],
      isr: [1, 2, 3],
    });
    const answer = world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1, 2, 4],
      adding: [],
      removing: [],
      isr: [1, 2, 4],
    });
    // The leader learns of the steps behind its own from the metadata alone.
    expect(answer).toMatchObject({ code: '', isr: [1, 2, 3, 4], partitionEpoch: 3 });
    expect(world.partition('orders').partitionEpoch).toBeGreaterThan(3);
  });

  it('moves the leadership away before it drops the leader', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 4, removing: [1] });
    world.propose(world.proposal('orders', [1, 2, 3, 4], { handedOverTo: nodeId(4) }));
    for (const id of [1, 2, 3, 4]) world.answer('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({
      leader: 4,
      replicas: [4, 2, 3],
      isr: [2, 3, 4],
      removing: [],
    });
  });

  it('finds another leader where the first of the new replicas died before it led', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders').successor).toBe(4);
    world.heartbeat(4, { diskFailing: true });
    world.nowMs += defaultUpkeep.balanceMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 2 });
    world.propose(world.proposal('orders', [1, 2, 3], { handedOverTo: nodeId(2) }));
    for (const id of [1, 2, 3]) world.answer('orders', id, 1, 10);
    world.passGrace();
    expect(world.partition('orders')).toMatchObject({
      leader: 2,
      replicas: [4, 2, 3],
      removing: [],
    });
  });

  it('finds another leader where the old one cannot reach the first of the new replicas', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders').successor).toBe(4);
    world.nowMs += defaultUpkeep.moveTimeoutMs;
    world.settle();
    expect(world.partition('orders').successor).toBeUndefined();
    world.nowMs += defaultUpkeep.balanceMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 2 });
  });

  it('never drops a semi-sync member before the leader has settled', () => {
    const world = fourBrokers();
    const open = { semiSync: 'open', semiSyncReplicas: 2 } as const;
    world.propose(world.proposal('orders', [1, 2, 3], open));
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1, 2, 4, 3],
      isr: [1, 2, 4],
      semiSyncMembers: [1, 2, 3, 4],
      removing: [3],
    });
    expect(world.propose(world.proposal('orders', [1, 2, 4, 3])).code).toBe('INELIGIBLE_REPLICA');
    const settle = { semiSync: 'settle', semiSyncReplicas: 2 } as const;
    world.propose(world.proposal('orders', [1, 2, 4], settle));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1, 2, 4],
      semiSyncMembers: [1, 2, 4],
    });
  });

  it('never takes the in-sync set below the minimum', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2)));
    world.propose(world.proposal('orders', [1, 3]));
    world.propose(world.proposal('orders', [1, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ adding: [], removing: [1, 3] });
    // Leader 1 hands over to 4; then 1 and 3 stay in sync until 2 is.
    world.propose(world.proposal('orders', [1, 3, 4], { handedOverTo: nodeId(4) }));
    for (const id of [1, 2, 3, 4]) world.answer('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({ leader: 4, isr: [1, 3, 4] });
    world.propose(world.proposal('orders', [1, 3, 4, 2]));
    expect(world.partition('orders')).toMatchObject({ replicas: [4, 2], isr: [4, 2] });
  });

  it('lets a leader go while it grows: to a replica that it will drop, if nobody else is in sync', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(1, 4)));
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    expect(world.partition('orders')).toMatchObject({
      adding: [4],
      removing: [2, 3],
      successor: 2,
    });
    expect(world.heartbeat(1, { wantsShutdown: true }).mayShutDown).toBe(false);
  });

  it('is cancelled by turning its roles around', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    world.commit(decideReassignment(world.image, to()));
    const { replicas, adding, removing, isr } = world.partition('orders');
    expect([replicas.toSorted((a, b) => a - b), adding, removing, isr]).toEqual([
      [1, 2, 3],
      [],
      [],
      [1, 2, 3],
    ]);
    expect(refusal(decideReassignment(world.image, to())).message).toContain('none is running');
  });

  it.each([[[4, 2, 3]], [[2, 3, 4]], [[2, 4]], [[3, 2, 1, 4]]])(
    'that is cancelled leaves the preferred leader and the deputy that were, where it was to lead to %j',
    (target) => {
      const world = fourBrokers();
      world.commit(decideReassignment(world.image, to(...target)));
      world.commit(decideReassignment(world.image, to()));
      expect(world.partition('orders').replicas).toEqual([1, 2, 3]);
    },
  );

  it('survives a leader’s loss in the middle and goes on under the next one', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(2, 3, 4)));
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3, 4]) world.answer('orders', id, 1, 10 - (id === 4 ? 5 : 0));
    expect(world.partition('orders')).toMatchObject({ leader: 2, adding: [4], removing: [1] });
    world.propose(world.proposal('orders', [2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ replicas: [2, 3, 4], isr: [2, 3, 4] });
  });

  it('that only drops replicas gives way to another one', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[nodeId(1)]] });
    world.commit(decideReassignment(world.image, to(1, 2, 3)));
    world.propose(world.proposal('orders', [1, 2]));
    world.heartbeat(1, { diskFailing: true });
    world.answer('orders', 2, 1, 10);
    world.passGrace();
    world.commit(decideReassignment(world.image, to()));
    // All that is left of the partition is at the one that is to go.
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [2], removing: [2, 3] });
    expect(refusal(decideReassignment(world.image, to())).message).toContain(
      'another one may take',
    );
    expect(refusal(decideReassignment(world.image, to(1))).message).toContain('or will be');
    world.commit(decideReassignment(world.image, to(2, 4)));
    world.propose(world.proposal('orders', [2, 4]));
    expect(world.partition('orders')).toMatchObject({
      replicas: [2, 4],
      isr: [2, 4],
      removing: [],
    });
  });

  it('back to a replica that had left drops nobody before that one has caught up', () => {
    const world = fourBrokers();
    const open = { semiSync: 'open', semiSyncReplicas: 2 } as const;
    world.propose(world.proposal('orders', [1, 2, 3], open));
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 4], removing: [3] });
    world.commit(decideReassignment(world.image, to(1, 2, 3)));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 4], adding: [3], removing: [4] });
    world.propose(world.proposal('orders', [1, 2, 4, 3]));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 3], adding: [], removing: [4] });
    world.heartbeat(4, { diskFailing: true });
    const no = refusal(decideReassignment(world.image, to(1, 2, 4)));
    expect(no.message).toContain('broker 4 is fenced');
  });

  it('that takes the place of another one lowers neither the minimum nor the number of replicas', () => {
    const world = new DecisionWorld([1, 2, 3]);
    const config = new Map([['min.insync.replicas', '2']]);
    world.createTopic('orders', { assignment: [[1, 2].map(nodeId)], config });
    world.commit(decideReassignment(world.image, to(2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3]));
    // The new replica dies during the hand-over; the old one restarts, and is wanted back.
    world.heartbeat(3, { diskFailing: true });
    world.restart(1, 2);
    world.electAll(2);
    world.commit(decideReassignment(world.image, to(2, 1)));
    expect(world.partition('orders')).toMatchObject({ isr: [2], elr: [1], adding: [1] });
    expect(minimumOf(world.topic('orders'), world.partition('orders'))).toBe(2);
    world.commit(decideReassignment(world.image, to()));
    expect(stayingReplicas(world.partition('orders'))).toEqual([2, 3]);
  });

  it('leaves a suspect replica suspect', () => {
    const world = fourBrokers();
    const damaged = [{ topicId: world.topic('orders').topicId, partition: partitionNumber(0) }];
    world.restart(2, 2, { damaged });
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    expect(world.partition('orders').suspects).toEqual([2]);
  });

  it('is refused where it leaves fewer replicas than a write at semi-sync needs', () => {
    const world = fourBrokers([['semi.sync.replicas', '3']]);
    expect(refusal(decideReassignment(world.image, to(1, 2))).message).toContain('asks for 3');
  });

  it('only in order just changes who is preferred', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(3, 2, 1)));
    expect(world.partition('orders')).toMatchObject({ replicas: [3, 2, 1], adding: [], leader: 1 });
  });

  it.each<[string, number[]]>([
    ['already', [1, 2, 3]],
    ['repeat a broker', [1, 1, 2]],
    ['broker 9 is not registered', [1, 2, 9]],
    ['the topic asks for 2', [1]],
    ['expected 1 to 16', Array.from({ length: 17 }, (_, i) => i + 1)],
  ])('is refused: %s', (text, replicas) => {
    const world = fourBrokers([['min.insync.replicas', '2']]);
    const no = refusal(decideReassignment(world.image, to(...replicas)));
    expect(no.code).toBe('INVALID_REASSIGNMENT');
    expect(no.message).toContain(text);
  });

  it('is refused to a broker that is fenced or leaving, and while another one runs', () => {
    const world = fourBrokers();
    world.heartbeat(4, { diskFailing: true });
    expect(refusal(decideReassignment(world.image, to(1, 2, 4))).message).toContain('fenced');
    world.heartbeat(4);
    world.commit(decideIntent(world.image, nodeId(4), 'remove'));
    expect(refusal(decideReassignment(world.image, to(1, 2, 4))).message).toContain('removed');
    world.commit(decideIntent(world.image, nodeId(4), 'serve'));
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    expect(refusal(decideReassignment(world.image, to(1, 3, 4))).message).toContain('is running');
  });
});
