/** A move that drops the leader asks a broker with room, whichever decision takes it that far. */
import { expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { noteDisk } from '../../../controller/state/core/moves-state.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { DecisionWorld } from './decision-world.ts';

function withFull(replicas: number[], full: number): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4, 5]);
  world.createTopic('orders', { assignment: [replicas.map(nodeId)] });
  noteDisk(world.upkeep.moves, nodeId(full), true);
  return world;
}

function reassign(world: DecisionWorld, replicas: number[]): void {
  const place = { topic: 'orders', partition: partitionNumber(0) };
  const request = { ...place, replicas: replicas.map(nodeId) };
  world.commit(decideReassignment(world.image, request, { shunned: world.upkeep.moves }));
}

it('an election that the replica to be dropped wins', () => {
  const world = withFull([1, 2, 3, 4], 2);
  world.propose(world.proposal('orders', [], { resigns: true }));
  reassign(world, [2, 3, 4]);
  world.electAll(1);
  expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 3 });
});

it('a drain of the one that was asked first', () => {
  const world = withFull([1, 2, 3, 4], 2);
  reassign(world, [2, 3, 4]);
  world.commit(decideIntent(world.image, nodeId(3), 'drain', world.upkeep.moves));
  expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 4 });
});

it('a removal that takes a move back from its new leader', () => {
  const world = withFull([1, 2, 3], 1);
  reassign(world, [4, 5, 3]);
  world.propose(world.proposal('orders', [1, 2, 3, 4]));
  world.propose(world.proposal('orders', [], { resigns: true }));
  world.electAll(4);
  world.commit(decideIntent(world.image, nodeId(5), 'remove'));
  world.settle();
  expect(world.partition('orders')).toMatchObject({ leader: 4, successor: 2 });
});
