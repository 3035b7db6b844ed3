import { describe, expect, it } from 'vitest';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { decideAlterTopic } from '../../../controller/state/core/topic-config.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { DecisionWorld, refusal } from './decision-world.ts';

function worldWith(...replicas: number[]): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4, 5, 6]);
  world.createTopic('orders', { assignment: [replicas.map(nodeId)] });
  return world;
}

/** No replicas: cancels. */
function move(world: DecisionWorld, ...replicas: number[]): void {
  const request = { partition: partitionNumber(0), replicas: replicas.map(nodeId) };
  world.commit(decideReassignment(world.image, { topic: 'orders', ...request }));
}

/** Broker 4 is in sync in the place of broker 1, which has still to hand over. */
function handingOver(): DecisionWorld {
  const world = worldWith(1, 2, 3);
  move(world, 4, 2, 3);
  world.propose(world.proposal('orders', [1, 2, 3, 4]));
  expect(world.partition('orders')).toMatchObject({ adding: [], removing: [1] });
  return world;
}

describe('a reassignment that says which replicas it expects', () => {
  const ask = ({ image }: DecisionWorld, expected: number[], replicas: number[]) =>
    decideReassignment(image, {
      topic: 'orders',
      partition: partitionNumber(0),
      replicas: replicas.map(nodeId),
      expectedReplicas: expected.map(nodeId),
    });

  it.each([[[1, 2]], [[2, 1, 3]], [[1, 2, 4]]])('is refused where they are not %j', (expected) => {
    const world = worldWith(1, 2, 3);
    expect(refusal(ask(world, expected, [1, 5])).code).toBe('INVALID_REASSIGNMENT');
    expect(ask(world, [1, 2, 3], [1, 5]).kind).toBe('decided');
  });

  it('does not take the place of one that it did not know of', () => {
    const world = worldWith(1, 2, 3);
    move(world, 2, 3);
    expect(refusal(ask(world, [1, 2, 3], [1, 2, 5])).message).toBe(
      'orders/0 was placed anew: on 2,3; expected 1,2,3',
    );
    expect(ask(world, [2, 3], [2, 5]).kind).toBe('decided');
  });

  it('cancels only the move that it means', () => {
    const world = worldWith(1, 2, 3);
    move(world, 1, 2, 4);
    expect(ask(world, [1, 2, 5], []).kind).toBe('refused');
    expect(ask(world, [1, 2, 4], []).kind).toBe('decided');
  });
});

describe('a reassignment that took the place of another one and is cancelled', () => {
  it.each([[[5, 2, 3]], [[1, 2, 5]], [[5, 6]]])(
    'leaves the replicas from before the first, where it was to lead to %j',
    (target) => {
      const world = handingOver();
      move(world, ...target);
      move(world);
      const { replicas, isr, leader, removing } = world.partition('orders');
      expect(replicas.toSorted((a, b) => a - b)).toEqual([1, 2, 3]);
      expect({ isr, leader, removing }).toEqual({ isr: [1, 2, 3], leader: 1, removing: [] });
    },
  );

  it('keeps a new replica that is in sync in the place of an old one that has left', () => {
    const world = worldWith(1, 2, 3);
    world.propose(world.proposal('orders', [1, 2, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    move(world, 1, 2, 4);
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    move(world, 1, 2, 5);
    move(world);
    // What was acknowledged at semi-sync may rest on broker 3 until the leader has settled.
    expect(world.partition('orders')).toMatchObject({ isr: [1, 2, 4], removing: [3, 5] });
    world.propose(world.proposal('orders', [1, 2, 4], { semiSync: 'settle', semiSyncReplicas: 2 }));
    expect(world.partition('orders')).toMatchObject({ replicas: [1, 2, 4], removing: [] });
  });

  it('leaves as many replicas as the topic has come to ask for', () => {
    const world = worldWith(1);
    move(world, 2, 3);
    world.propose(world.proposal('orders', [1, 2, 3]));
    const change = { name: 'orders', set: new Map([['min.insync.replicas', '2']]), reset: [] };
    world.commit(decideAlterTopic(world.image, change));
    move(world, 2, 4);
    move(world);
    expect(world.partition('orders')).toMatchObject({ replicas: [2, 1], isr: [1, 2] });
  });

  it('does not go back behind a move that has ended', () => {
    const world = worldWith(1, 2);
    move(world, 1, 4, 5);
    world.propose(world.proposal('orders', [1, 2, 4, 5]));
    move(world, 1, 6);
    move(world);
    expect(world.partition('orders').replicas).toEqual([1, 4, 5]);
  });
});

describe('a reassignment that takes the place of another one', () => {
  it('drops at once a replica that counts for nothing, and no more than are too many', () => {
    const world = handingOver();
    for (const id of [2, 3]) world.heartbeat(id, { diskFailing: true });
    move(world, 4, 5, 6);
    expect(world.partition('orders')).toMatchObject({ adding: [5, 6], removing: [2, 1] });
    move(world);
    expect(world.partition('orders')).toMatchObject({ replicas: [4, 2, 1], removing: [] });
  });
});
