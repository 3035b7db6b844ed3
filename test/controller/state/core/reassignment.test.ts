import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../controller/state/core/brokers/intents.ts';
import { defaultMaintenanceOptions } from '../../../../controller/state/core/maintenance.ts';
import {
  decideReassignment,
  type Reassignment,
} from '../../../../controller/state/core/reassignment.ts';
import { decideAlterTopic } from '../../../../controller/state/core/topics/topics.ts';
import { partitionMinIsr, targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import { DecisionWorld, fourBrokers, rejection } from '../decision-world.ts';

const to = (...replicas: number[]): Reassignment => ({
  topic: 'orders',
  partition: partitionNumber(0),
  replicas: replicas.map(nodeId),
});

describe('partition reassignment', () => {
  it('adds the new replica and removes the old one once the new one is in sync', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1, 2, 4, 3],
      adding: [4],
      removing: [3],
      isr: [1, 2, 3],
    });
    const result = world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1, 2, 4],
      adding: [],
      removing: [],
      isr: [1, 2, 4],
    });
    // The leader learns of the follow-up steps only from the metadata.
    expect(result).toMatchObject({ code: '', isr: [1, 2, 3, 4], partitionEpoch: 3 });
    expect(world.partition('orders').partitionEpoch).toBeGreaterThan(3);
  });

  it('transfers leadership before removing the leader', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 4, removing: [1] });
    world.propose(world.proposal('orders', [1, 2, 3, 4], { transferredTo: nodeId(4) }));
    for (const id of [1, 2, 3, 4]) world.report('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({
      leader: 4,
      replicas: [4, 2, 3],
      isr: [2, 3, 4],
      removing: [],
    });
  });

  it('picks another successor when the first dies before taking over', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders').successor).toBe(4);
    world.heartbeat(4, { diskFailing: true });
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 2 });
    world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(2) }));
    for (const id of [1, 2, 3]) world.report('orders', id, 1, 10);
    world.passGrace();
    expect(world.partition('orders')).toMatchObject({
      leader: 2,
      replicas: [4, 2, 3],
      removing: [],
    });
  });

  it('picks another successor when the transfer times out', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders').successor).toBe(4);
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs;
    world.settle();
    expect(world.partition('orders').successor).toBeUndefined();
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 2 });
  });

  it('keeps an old replica until the leader confirms that no semi-sync write depends on it', () => {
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

  it('never shrinks the ISR below min ISR', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(4, 2)));
    world.propose(world.proposal('orders', [1, 3]));
    world.propose(world.proposal('orders', [1, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ adding: [], removing: [1, 3] });
    // Leadership moves from 1 to 4. Replicas 1 and 3 stay in the ISR until 2 joins.
    world.propose(world.proposal('orders', [1, 3, 4], { transferredTo: nodeId(4) }));
    for (const id of [1, 2, 3, 4]) world.report('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({ leader: 4, isr: [1, 3, 4] });
    world.propose(world.proposal('orders', [1, 3, 4, 2]));
    expect(world.partition('orders')).toMatchObject({ replicas: [4, 2], isr: [4, 2] });
  });

  it('lets a drained leader transfer to an outgoing replica while new ones catch up', () => {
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

  it('restores the original replicas when cancelled', () => {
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
    expect(rejection(decideReassignment(world.image, to())).message).toContain(
      'no reassignment is running',
    );
  });

  it.each([[[4, 2, 3]], [[2, 3, 4]], [[2, 4]], [[3, 2, 1, 4]]])(
    'restores the original replica order when a reassignment to %j is cancelled',
    (target) => {
      const world = fourBrokers();
      world.commit(decideReassignment(world.image, to(...target)));
      world.commit(decideReassignment(world.image, to()));
      expect(world.partition('orders').replicas).toEqual([1, 2, 3]);
    },
  );

  it('continues under a new leader after the leader fails', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(2, 3, 4)));
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3, 4]) world.report('orders', id, 1, 10 - (id === 4 ? 5 : 0));
    expect(world.partition('orders')).toMatchObject({ leader: 2, adding: [4], removing: [1] });
    world.propose(world.proposal('orders', [2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ replicas: [2, 3, 4], isr: [2, 3, 4] });
  });

  it('can be replaced, but not cancelled, once it is only removing replicas', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[nodeId(1)]] });
    world.commit(decideReassignment(world.image, to(1, 2, 3)));
    world.propose(world.proposal('orders', [1, 2]));
    world.heartbeat(1, { diskFailing: true });
    world.report('orders', 2, 1, 10);
    world.passGrace();
    world.commit(decideReassignment(world.image, to()));
    // The only live copy is on a replica that is being removed.
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [2], removing: [2, 3] });
    expect(rejection(decideReassignment(world.image, to())).message).toContain(
      'start a new reassignment to replace it',
    );
    expect(rejection(decideReassignment(world.image, to(1))).message).toContain(
      'or being reassigned',
    );
    world.commit(decideReassignment(world.image, to(2, 4)));
    world.propose(world.proposal('orders', [2, 4]));
    expect(world.partition('orders')).toMatchObject({
      replicas: [2, 4],
      isr: [2, 4],
      removing: [],
    });
  });

  it('makes a replica that already left the ISR catch up when it is added back', () => {
    const world = fourBrokers();
    const open = { semiSync: 'open', semiSyncReplicas: 2 } as const;
    world.propose(world.proposal('orders', [1, 2, 3], open));
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 4], removing: [3] });
    world.commit(decideReassignment(world.image, to(1, 2, 3)));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 4], adding: [3], removing: [4] });
    world.propose(world.proposal('orders', [1, 2, 4, 3]));
    // It has copied only what it missed.
    world.verify('orders');
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 3], adding: [], removing: [4] });
    world.heartbeat(4, { diskFailing: true });
    const error = rejection(decideReassignment(world.image, to(1, 2, 4)));
    expect(error.message).toContain('broker 4 is fenced');
  });

  it('removes no replica until a leader that stays has verified its log', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(2)));
    expect(world.verify('orders').code).toBe('INVALID_REQUEST');
    world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(2) }));
    world.electAll(2);
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [1, 2, 3] });
    world.verify('orders');
    expect(world.partition('orders')).toMatchObject({ replicas: [2], isr: [2] });
  });

  it('asks for no verification at feature level 2, where leaders may not know of it', () => {
    const world = fourBrokers();
    world.image = { ...world.image, featureLevel: 2 };
    world.commit(decideReassignment(world.image, to(1)));
    expect(world.partition('orders')).toMatchObject({
      replicas: [1],
      needsVerification: undefined,
    });
  });

  it('keeps min ISR and the replica count when it replaces another reassignment', () => {
    const world = new DecisionWorld([1, 2, 3]);
    const config = new Map([['min.insync.replicas', '2']]);
    world.createTopic('orders', { assignment: [[1, 2].map(nodeId)], config });
    world.commit(decideReassignment(world.image, to(2, 3)));
    world.propose(world.proposal('orders', [1, 2, 3]));
    // The new replica dies during the transfer. The old one restarts and is added back.
    world.heartbeat(3, { diskFailing: true });
    world.restart(1, 2);
    world.electAll(2);
    world.commit(decideReassignment(world.image, to(2, 1)));
    expect(world.partition('orders')).toMatchObject({ isr: [2], elr: [1], adding: [1] });
    expect(partitionMinIsr(world.topic('orders'), world.partition('orders'))).toBe(2);
    world.commit(decideReassignment(world.image, to()));
    expect(targetReplicas(world.partition('orders'))).toEqual([2, 3]);
  });

  it('does not clear the possible-data-loss flag of a replica', () => {
    const world = fourBrokers();
    const damaged = [{ topicId: world.topic('orders').topicId, partition: partitionNumber(0) }];
    world.restart(2, 2, { damaged });
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    expect(world.partition('orders').suspects).toEqual([2]);
  });

  it('rejects a target smaller than semi.sync.replicas', () => {
    const world = fourBrokers([['semi.sync.replicas', '3']]);
    expect(rejection(decideReassignment(world.image, to(1, 2))).message).toContain('requires 3');
  });

  it('only changes the preferred leader when the target is a reordering', () => {
    const world = fourBrokers();
    world.commit(decideReassignment(world.image, to(3, 2, 1)));
    expect(world.partition('orders')).toMatchObject({ replicas: [3, 2, 1], adding: [], leader: 1 });
  });

  it.each<[string, number[]]>([
    ['already', [1, 2, 3]],
    ['contains a broker twice', [1, 1, 2]],
    ['broker 9 is not registered', [1, 2, 9]],
    ['requires 2', [1]],
    ['expected 1 to 16', Array.from({ length: 17 }, (_, i) => i + 1)],
  ])('rejects an invalid target with a message containing "%s"', (text, replicas) => {
    const world = fourBrokers([['min.insync.replicas', '2']]);
    const error = rejection(decideReassignment(world.image, to(...replicas)));
    expect(error.code).toBe('INVALID_REASSIGNMENT');
    expect(error.message).toContain(text);
  });

  it('rejects a fenced or departing target broker, and a second concurrent reassignment', () => {
    const world = fourBrokers();
    world.heartbeat(4, { diskFailing: true });
    expect(rejection(decideReassignment(world.image, to(1, 2, 4))).message).toContain('fenced');
    world.heartbeat(4);
    world.commit(decideIntent(world.image, nodeId(4), 'remove'));
    expect(rejection(decideReassignment(world.image, to(1, 2, 4))).message).toContain('removed');
    world.commit(decideIntent(world.image, nodeId(4), 'serve'));
    world.commit(decideReassignment(world.image, to(1, 2, 4)));
    expect(rejection(decideReassignment(world.image, to(1, 3, 4))).message).toContain('is running');
  });
});

function worldWith(...replicas: number[]): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4, 5, 6]);
  world.createTopic('orders', { assignment: [replicas.map(nodeId)] });
  return world;
}

/** An empty replica list cancels the reassignment. */
function reassign(world: DecisionWorld, ...replicas: number[]): void {
  const request = { partition: partitionNumber(0), replicas: replicas.map(nodeId) };
  world.commit(decideReassignment(world.image, { topic: 'orders', ...request }));
}

/** Broker 4 has caught up to replace broker 1, which has not transferred leadership yet. */
function awaitingTransfer(): DecisionWorld {
  const world = worldWith(1, 2, 3);
  reassign(world, 4, 2, 3);
  world.propose(world.proposal('orders', [1, 2, 3, 4]));
  expect(world.partition('orders')).toMatchObject({ adding: [], removing: [1] });
  return world;
}

describe('reassignment with expectedReplicas', () => {
  const request = ({ image }: DecisionWorld, expected: number[], replicas: number[]) =>
    decideReassignment(image, {
      topic: 'orders',
      partition: partitionNumber(0),
      replicas: replicas.map(nodeId),
      expectedReplicas: expected.map(nodeId),
    });

  it.each([[[1, 2]], [[2, 1, 3]], [[1, 2, 4]]])(
    'is rejected when the replicas are not %j',
    (expected) => {
      const world = worldWith(1, 2, 3);
      expect(rejection(request(world, expected, [1, 5])).code).toBe('INVALID_REASSIGNMENT');
      expect(request(world, [1, 2, 3], [1, 5]).kind).toBe('decided');
    },
  );

  it('does not replace a reassignment that the caller has not seen', () => {
    const world = worldWith(1, 2, 3);
    reassign(world, 2, 3);
    expect(rejection(request(world, [1, 2, 3], [1, 2, 5])).message).toBe(
      'the assignment of orders/0 has changed: it is now 2,3, but the request expected 1,2,3',
    );
    expect(request(world, [2, 3], [2, 5]).kind).toBe('decided');
  });

  it('cancels only a reassignment with the expected target', () => {
    const world = worldWith(1, 2, 3);
    reassign(world, 1, 2, 4);
    expect(request(world, [1, 2, 5], []).kind).toBe('rejected');
    expect(request(world, [1, 2, 4], []).kind).toBe('decided');
  });
});

describe('cancelling a reassignment that replaced another', () => {
  it.each([[[5, 2, 3]], [[1, 2, 5]], [[5, 6]]])(
    'restores the original replicas when the target was %j',
    (target) => {
      const world = awaitingTransfer();
      reassign(world, ...target);
      reassign(world);
      const { replicas, isr, leader, removing } = world.partition('orders');
      expect(replicas.toSorted((a, b) => a - b)).toEqual([1, 2, 3]);
      expect({ isr, leader, removing }).toEqual({ isr: [1, 2, 3], leader: 1, removing: [] });
    },
  );

  it('keeps an in-sync new replica instead of an original that left the ISR', () => {
    const world = worldWith(1, 2, 3);
    world.propose(world.proposal('orders', [1, 2, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    reassign(world, 1, 2, 4);
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    reassign(world, 1, 2, 5);
    reassign(world);
    // Semi-sync writes may depend on broker 3 until the leader settles the set.
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 4], removing: [3, 5] });
    world.propose(world.proposal('orders', [1, 2, 4], { semiSync: 'settle', semiSyncReplicas: 2 }));
    expect(world.partition('orders')).toMatchObject({ replicas: [1, 2, 4], removing: [] });
  });

  it('keeps enough replicas for a raised min.insync.replicas', () => {
    const world = worldWith(1);
    reassign(world, 2, 3);
    world.propose(world.proposal('orders', [1, 2, 3]));
    const change = { name: 'orders', set: new Map([['min.insync.replicas', '2']]), reset: [] };
    world.commit(decideAlterTopic(world.image, change));
    reassign(world, 2, 4);
    reassign(world);
    expect(world.partition('orders')).toMatchObject({ replicas: [2, 1], isr: [1, 2] });
  });

  it('does not undo an earlier completed reassignment', () => {
    const world = worldWith(1, 2);
    reassign(world, 1, 4, 5);
    world.propose(world.proposal('orders', [1, 2, 4, 5]));
    reassign(world, 1, 6);
    reassign(world);
    expect(world.partition('orders').replicas).toEqual([1, 4, 5]);
  });
});

describe('replacing a reassignment', () => {
  it('immediately drops only the excess replicas that no election depends on', () => {
    const world = awaitingTransfer();
    for (const id of [2, 3]) world.heartbeat(id, { diskFailing: true });
    reassign(world, 4, 5, 6);
    expect(world.partition('orders')).toMatchObject({ adding: [5, 6], removing: [2, 1] });
    reassign(world);
    expect(world.partition('orders')).toMatchObject({ replicas: [4, 2, 1], removing: [] });
  });
});
