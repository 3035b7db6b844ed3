import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { defaultUpkeep, isUpkeepDue } from '../../../controller/state/core/upkeep.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { DecisionWorld, refusal } from './decision-world.ts';

describe('a removal', () => {
  it('ends although the broker that was to take over died, once that one is removed too', () => {
    const world = new DecisionWorld([1, 2, 3, 4, 5]);
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(3), 'remove'));
    world.settle();
    const [dead = 0] = world.partition('orders').adding;
    world.heartbeat(dead, { diskFailing: true });
    world.settle();
    expect(world.partition('orders')).toMatchObject({ adding: [dead], removing: [3] });
    world.commit(decideIntent(world.image, nodeId(dead), 'remove'));
    world.settle();
    const [other = 0] = world.partition('orders').adding;
    expect([dead, other].toSorted((a, b) => a - b)).toEqual([4, 5]);
    world.propose(world.proposal('orders', [1, 2, 3, other]));
    world.settle();
    expect(world.partition('orders').replicas).toEqual([1, 2, other]);
    expect(world.image.brokers.keys()).toEqual([1, 2, other]);
  });

  it('ends although that one died when it was in sync already, and before it led', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', { assignment: [[nodeId(1)]] });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    world.settle();
    const [dead = 0] = world.partition('orders').adding;
    world.propose(world.proposal('orders', [1, dead]));
    world.heartbeat(dead, { diskFailing: true });
    expect(world.partition('orders')).toMatchObject({ leader: 1, isr: [1], removing: [1] });
    world.commit(decideIntent(world.image, nodeId(dead), 'remove'));
    world.settle();
    const [other = 0] = world.partition('orders').adding;
    expect([dead, other].toSorted((a, b) => a - b)).toEqual([2, 3]);
    world.propose(world.proposal('orders', [1, other]));
    world.propose(world.proposal('orders', [1, other], { handedOverTo: nodeId(other) }));
    for (const id of [1, other]) world.answer('orders', id, 1, 10);
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: other, replicas: [other] });
    expect(world.image.brokers.keys()).toEqual([other]);
  });

  it('gives a partition no more replicas than it had, whoever dies on the way', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[nodeId(1)]] });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    world.settle();
    const [first = 0] = world.partition('orders').adding;
    world.propose(world.proposal('orders', [1, first]));
    world.heartbeat(first, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(first), 'remove'));
    world.settle();
    const [second = 0] = world.partition('orders').adding;
    world.heartbeat(second, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(second), 'remove'));
    world.settle();
    const [last = 0] = world.partition('orders').adding;
    world.propose(world.proposal('orders', [1, last]));
    world.propose(world.proposal('orders', [1, last], { handedOverTo: nodeId(last) }));
    for (const id of [1, last]) world.answer('orders', id, 1, 10);
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: last, replicas: [last] });
    expect(world.image.brokers.keys()).toEqual([last]);
  });

  it('ends where only replicas that another reassignment drops can take the place', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    const move = { topic: 'orders', partition: partitionNumber(0), replicas: [4, 1].map(nodeId) };
    world.commit(decideReassignment(world.image, move));
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3, 4]) world.answer('orders', id, 1, id < 4 ? 10 : 0);
    world.propose(world.proposal('orders', [2, 3, 4]));
    world.propose(world.proposal('orders', [2, 3, 4], { handedOverTo: nodeId(4) }));
    for (const id of [2, 3, 4]) world.answer('orders', id, 1, 10);
    // Broker 4 alone would be below the minimum, and broker 1 does not come back.
    expect(world.partition('orders')).toMatchObject({ isr: [2, 3, 4], removing: [2, 3] });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    world.settle();
    expect(world.partition('orders')).toMatchObject({ replicas: { length: 2 }, removing: [] });
    expect(world.image.brokers.keys()).toEqual([2, 3, 4]);
  });

  it('leaves the topic of groups with as many replicas as there are brokers left', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('__groups', { isInternal: true, assignment: [[1, 2, 3].map(nodeId)] });
    for (const [gone, left] of [
      [3, [1, 2]],
      [2, [1]],
    ] as const) {
      world.commit(decideIntent(world.image, nodeId(gone), 'remove'));
      world.nowMs += defaultUpkeep.balanceMs;
      world.settle();
      expect(world.partition('__groups')).toMatchObject({ replicas: left, isr: left });
      expect(world.image.brokers.keys()).toEqual(left);
    }
    const last = decideIntent(world.image, nodeId(1), 'remove');
    expect(refusal(last).message).toContain('0 brokers would be left');
  });

  it('of the last broker is refused though it holds nothing, also while the others only go', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    for (const id of [2, 3]) world.commit(decideIntent(world.image, nodeId(id), 'remove'));
    const last = () => refusal(decideIntent(world.image, nodeId(1), 'remove')).message;
    expect(last()).toContain('broker 1 is the last one');
    world.settle();
    expect(world.image.brokers.keys()).toEqual([1]);
    expect(last()).toContain('broker 1 is the last one');
  });

  it('is refused with a word about brokers that are drained, where they would be enough', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', { assignment: [[nodeId(1), nodeId(3)]] });
    world.commit(decideIntent(world.image, nodeId(2), 'drain'));
    const { message } = refusal(decideIntent(world.image, nodeId(3), 'remove'));
    expect(message).toContain('undo the drain of 2, add a broker or reassign first');
    world.commit(decideIntent(world.image, nodeId(2), 'serve'));
    expect(decideIntent(world.image, nodeId(3), 'remove').kind).toBe('decided');
  });

  it('of a dead broker moves what has a leader, whatever was lost with it', () => {
    const world = new DecisionWorld([1, 2, 3], { reassignmentsMax: 2 });
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    for (const name of names) {
      // In whatever order they are looked at, some that are lost come before one that is not.
      world.createTopic(`lost-${name}`, { assignment: [[nodeId(1)]] });
      world.createTopic(name, { assignment: [[1, 2].map(nodeId)] });
    }
    world.heartbeat(1, { diskFailing: true });
    world.electAll(2);
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    for (const _ of names) {
      world.settle();
      for (const name of names)
        if (world.partition(name).adding.length > 0) world.propose(world.proposal(name, [2, 3]));
    }
    expect(names.map((name) => world.partition(name).replicas)).toEqual(names.map(() => [3, 2]));
  });

  it('moves so many replicas at a time, and spreads them over the brokers that can take them', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { reassignmentsMax: 4 });
    world.createTopic('orders', {
      assignment: Array.from({ length: 9 }, () => [1, 2].map(nodeId)),
    });
    world.commit(decideIntent(world.image, nodeId(2), 'remove'));
    world.settle();
    const added = [...world.topic('orders').partitions.values()].flatMap(({ adding }) => adding);
    expect(added.toSorted((a, b) => a - b)).toEqual([3, 3, 4, 4]);
  });

  it('waits for a reassignment that is adding a replica', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[1, 2].map(nodeId)] });
    const move = {
      topic: 'orders',
      partition: partitionNumber(0),
      replicas: [1, 2, 3].map(nodeId),
    };
    world.commit(decideReassignment(world.image, move));
    world.commit(decideIntent(world.image, nodeId(2), 'remove'));
    world.settle();
    expect(world.partition('orders')).toMatchObject({ adding: [3], removing: [] });
  });

  it.each([
    ['the topic of groups while a broker that could take it is down', true, 'fenced'],
    ['the topic of groups while a broker that could take it is drained', true, 'drained'],
    ['a user’s topic, though too few brokers have come to be left', false, 'drained'],
  ])('takes no replica from %s', (_, isInternal, third) => {
    const world = new DecisionWorld([1, 2, 3]);
    const name = isInternal ? '__groups' : 'orders';
    world.createTopic(name, { assignment: [[1, 2].map(nodeId)], isInternal });
    world.commit(decideIntent(world.image, nodeId(2), 'remove'));
    if (third === 'fenced') world.heartbeat(3, { diskFailing: true });
    else world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.settle();
    expect(world.partition(name)).toMatchObject({ replicas: [1, 2], removing: [] });
  });

  it('that waits for a broker is looked at again once the metadata has changed, and not before', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', { assignment: [[1, 2].map(nodeId)] });
    world.heartbeat(3, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(2), 'remove'));
    const isDue = (): boolean => isUpkeepDue(world.upkeep, world.image, world.nowMs);
    expect(isDue()).toBe(true);
    world.settle();
    expect(world.partition('orders').adding).toEqual([]);
    expect(isDue()).toBe(false);
    world.restart(3, 2);
    expect(isDue()).toBe(true);
    world.settle();
    expect(world.partition('orders').adding).toEqual([3]);
  });

  it('is not given up because somebody drains the broker as well', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    expect(world.commit(decideIntent(world.image, nodeId(1), 'drain')).leadersLeft).toBe(1);
    expect(world.broker(1).intent).toBe('remove');
    world.commit(decideIntent(world.image, nodeId(1), 'serve'));
    expect(world.broker(1).intent).toBe('serve');
  });

  it('leaves the replicas of a partition as evenly over the racks as they were', () => {
    const world = new DecisionWorld([1, 2, 3, 4, 5, 6]);
    for (const [i, rack] of ['a', 'a', 'b', 'b', 'a', 'b'].entries())
      world.restart(i + 1, 2, { rack });
    world.createTopic('orders', { assignment: [[1, 2, 3, 4].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(4), 'remove'));
    world.settle();
    expect(world.partition('orders').adding).toEqual([6]);
  });

  it('keeps the racks apart where it takes back a move that has replaced another', () => {
    const world = new DecisionWorld([1, 2, 3, 4, 5, 6, 7]);
    for (const [i, rack] of ['a', 'b', 'c', 'a', 'b', 'c', 'a'].entries())
      world.restart(i + 1, 2, { rack });
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    const first = { topic: 'orders', partition: partitionNumber(0) };
    world.commit(decideReassignment(world.image, { ...first, replicas: [4, 5, 6].map(nodeId) }));
    for (const id of [4, 5, 6])
      world.propose(world.proposal('orders', [...world.partition('orders').isr, id]));
    world.heartbeat(3, { diskFailing: true });
    world.commit(decideReassignment(world.image, { ...first, replicas: [7, 5, 6].map(nodeId) }));
    world.commit(decideIntent(world.image, nodeId(7), 'remove'));
    world.settle();
    expect(world.partition('orders').replicas.toSorted((a, b) => a - b)).toEqual([1, 2, 6]);
  });
});
