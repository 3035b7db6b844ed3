import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../../controller/state/core/brokers/intents.ts';
import { setDiskFull } from '../../../../../controller/state/core/elections/transfer-tracker.ts';
import {
  defaultMaintenanceOptions,
  isMaintenanceDue,
} from '../../../../../controller/state/core/maintenance.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { nodeId, partitionNumber } from '../../../../../proto/model/ids.ts';
import { DecisionWorld, rejection, worldWithTopic } from '../../decision-world.ts';

describe('draining or removing a broker', () => {
  it('drain moves leadership away permanently but keeps the broker in the ISR', () => {
    const world = worldWithTopic();
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(2) }));
    for (const id of [1, 2, 3]) world.report('orders', id, 1, 10);
    world.nowMs += 60_000;
    expect(world.settle()).toBe(0);
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [1, 2, 3] });
  });

  it('is rejected for an unknown broker, or a removal that leaves too few brokers', () => {
    const world = worldWithTopic();
    const error = rejection(decideIntent(world.image, nodeId(3), 'remove'));
    expect(error).toMatchObject({
      code: 'INVALID_REPLICATION_FACTOR',
      details: { replicas: 3, left: 2 },
    });
    expect(rejection(decideIntent(world.image, nodeId(9), 'drain')).code).toBe('UNKNOWN_BROKER');
  });

  it('remove reassigns the replicas and then unregisters the broker', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[nodeId(1), nodeId(2), nodeId(3)]] });
    world.commit(decideIntent(world.image, nodeId(3), 'remove'));
    world.settle();
    expect(world.partition('orders')).toMatchObject({ replicas: [1, 2, 4, 3], adding: [4] });
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    expect(world.partition('orders')).toMatchObject({ replicas: [1, 2, 4], isr: [1, 2, 4] });
    world.settle();
    expect(world.image.brokers.has(nodeId(3))).toBe(false);
  });
});

describe('broker removal', () => {
  it('finishes after a dead replacement broker is removed too', () => {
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

  it('finishes when the replacement died after joining the ISR but before leading', () => {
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
    world.propose(world.proposal('orders', [1, other], { transferredTo: nodeId(other) }));
    for (const id of [1, other]) world.report('orders', id, 1, 10);
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: other, replicas: [other] });
    expect(world.image.brokers.keys()).toEqual([other]);
  });

  it('keeps the replication factor when several replacements die', () => {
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
    world.propose(world.proposal('orders', [1, last], { transferredTo: nodeId(last) }));
    for (const id of [1, last]) world.report('orders', id, 1, 10);
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: last, replicas: [last] });
    expect(world.image.brokers.keys()).toEqual([last]);
  });

  it('reuses replicas that another reassignment is removing if no other broker is left', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    const move = { topic: 'orders', partition: partitionNumber(0), replicas: [4, 1].map(nodeId) };
    world.commit(decideReassignment(world.image, move));
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3, 4]) world.report('orders', id, 1, id < 4 ? 10 : 0);
    world.propose(world.proposal('orders', [2, 3, 4]));
    world.propose(world.proposal('orders', [2, 3, 4], { transferredTo: nodeId(4) }));
    for (const id of [2, 3, 4]) world.report('orders', id, 1, 10);
    // Broker 4 alone would be below the minimum, and broker 1 does not come back.
    expect(world.partition('orders')).toMatchObject({ isr: [2, 3, 4], removing: [2, 3] });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    world.settle();
    world.verify('orders');
    world.settle();
    expect(world.partition('orders')).toMatchObject({ replicas: { length: 2 }, removing: [] });
    expect(world.image.brokers.keys()).toEqual([2, 3, 4]);
  });

  it('shrinks the groups topic to the number of remaining brokers', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('__groups', { isInternal: true, assignment: [[1, 2, 3].map(nodeId)] });
    for (const [gone, left] of [
      [3, [1, 2]],
      [2, [1]],
    ] as const) {
      world.commit(decideIntent(world.image, nodeId(gone), 'remove'));
      world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
      world.settle();
      world.verify('__groups');
      world.settle();
      expect(world.partition('__groups')).toMatchObject({ replicas: left, isr: left });
      expect(world.image.brokers.keys()).toEqual(left);
    }
    const last = decideIntent(world.image, nodeId(1), 'remove');
    expect(rejection(last).message).toContain('0 brokers would be left');
  });

  it('is rejected for the last broker, even if it is empty or others are still being removed', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    for (const id of [2, 3]) world.commit(decideIntent(world.image, nodeId(id), 'remove'));
    const last = () => rejection(decideIntent(world.image, nodeId(1), 'remove')).message;
    expect(last()).toContain('broker 1 is the last broker');
    world.settle();
    expect(world.image.brokers.keys()).toEqual([1]);
    expect(last()).toContain('broker 1 is the last broker');
  });

  it('suggests undoing a drain when too few brokers are available', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', { assignment: [[nodeId(1), nodeId(3)]] });
    world.commit(decideIntent(world.image, nodeId(2), 'drain'));
    const { message } = rejection(decideIntent(world.image, nodeId(3), 'remove'));
    expect(message).toContain('undo the drain of 2, add a broker or reassign first');
    world.commit(decideIntent(world.image, nodeId(2), 'serve'));
    expect(decideIntent(world.image, nodeId(3), 'remove').kind).toBe('decided');
  });

  it('reassigns the partitions of a dead broker even when others are leaderless', () => {
    const world = new DecisionWorld([1, 2, 3], { maxReassignments: 2 });
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    for (const name of names) {
      // Interleave the topics, so that some leaderless ones come first in any iteration order.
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

  it('limits concurrent reassignments and spreads them over the target brokers', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { maxReassignments: 4 });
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
    ['the groups topic while the only replacement is fenced', true, 'fenced'],
    ['the groups topic while the only replacement is drained', true, 'drained'],
    ['a user topic when too few brokers remain', false, 'drained'],
  ])('does not shrink %s', (_, isInternal, third) => {
    const world = new DecisionWorld([1, 2, 3]);
    const name = isInternal ? '__groups' : 'orders';
    world.createTopic(name, { assignment: [[1, 2].map(nodeId)], isInternal });
    world.commit(decideIntent(world.image, nodeId(2), 'remove'));
    if (third === 'fenced') world.heartbeat(3, { diskFailing: true });
    else world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.settle();
    expect(world.partition(name)).toMatchObject({ replicas: [1, 2], removing: [] });
  });

  it('is retried only after a metadata change when no replacement is available', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', { assignment: [[1, 2].map(nodeId)] });
    world.heartbeat(3, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(2), 'remove'));
    const isDue = (): boolean => isMaintenanceDue(world.maintenance, world.image, world.nowMs);
    expect(isDue()).toBe(true);
    world.settle();
    expect(world.partition('orders').adding).toEqual([]);
    expect(isDue()).toBe(false);
    world.restart(3, 2);
    expect(isDue()).toBe(true);
    world.settle();
    expect(world.partition('orders').adding).toEqual([3]);
  });

  it('is not cancelled by a later drain request', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    expect(world.commit(decideIntent(world.image, nodeId(1), 'drain')).leadersLeft).toBe(1);
    expect(world.broker(1).intent).toBe('remove');
    world.commit(decideIntent(world.image, nodeId(1), 'serve'));
    expect(world.broker(1).intent).toBe('serve');
  });

  it('preserves the rack balance of a partition', () => {
    const world = new DecisionWorld([1, 2, 3, 4, 5, 6]);
    for (const [i, rack] of ['a', 'a', 'b', 'b', 'a', 'b'].entries())
      world.restart(i + 1, 2, { rack });
    world.createTopic('orders', { assignment: [[1, 2, 3, 4].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(4), 'remove'));
    world.settle();
    expect(world.partition('orders').adding).toEqual([6]);
  });

  it('preserves rack diversity when it cancels the second of two overlapping reassignments', () => {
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

describe('broker removal with stuck reassignments', () => {
  const names = ['a', 'b', 'c', 'd', 'e', 'f'];

  /** Repeatedly lets the added replicas on live brokers join the ISR. */
  function catchUp(world: DecisionWorld, topics: readonly string[]): void {
    for (const _ of topics) {
      world.settle();
      for (const name of topics) {
        const { isr, adding } = world.partition(name);
        if (adding.some((id) => world.broker(id).state === 'active'))
          world.propose(world.proposal(name, [...isr, ...adding]));
      }
    }
  }

  function leftOn(world: DecisionWorld, id: number): string[] {
    return names.filter((name) => world.partition(name).replicas.includes(nodeId(id)));
  }

  it('is not blocked by reassignments that cannot drop their old replicas', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { maxReassignments: 2 });
    for (const name of names) {
      // Interleave the topics, so that some stuck ones come first in any iteration order.
      world.createTopic(`short-${name}`, { assignment: [[1, 2].map(nodeId)] });
      world.createTopic(name, { assignment: [[3, 1].map(nodeId)] });
    }
    world.heartbeat(2, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    const short = names.map((name) => `short-${name}`);
    for (const _ of names) {
      catchUp(world, [...short, ...names]);
      for (const name of short) {
        const { isr, successor, leaderEpoch } = world.partition(name);
        if (successor === undefined) continue;
        world.propose(world.proposal(name, [...isr], { transferredTo: successor }));
        for (const id of isr) world.report(name, id, leaderEpoch, 10);
      }
    }
    expect(leftOn(world, 1)).toEqual([]);
  });

  it('is not blocked by reassignments to a dead broker', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { maxReassignments: 2 });
    for (const name of names) world.createTopic(name, { assignment: [[2, 1].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(4), 'drain'));
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    world.settle();
    world.heartbeat(3, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(4), 'serve'));
    catchUp(world, names);
    expect(leftOn(world, 1)).toHaveLength(2);
  });

  it('limits reassignments to a broker with a full disk separately from the others', () => {
    const world = new DecisionWorld([1, 2, 3], { maxReassignments: 2 });
    for (const name of names) {
      world.createTopic(`to-full-${name}`, { assignment: [[2, 1].map(nodeId)] });
      world.createTopic(name, { assignment: [[3, 1].map(nodeId)] });
    }
    setDiskFull(world.maintenance.transfers, nodeId(3), true);
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    catchUp(world, names);
    expect(leftOn(world, 1)).toEqual([]);
    expect(
      names.filter((name) => world.partition(`to-full-${name}`).adding.length > 0),
    ).toHaveLength(2);
  });
});
