/** As many moves off a broker that is removed wait for a dead one as are made at a time. */
import { expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { noteDisk } from '../../../controller/state/core/moves-state.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { DecisionWorld } from './decision-world.ts';

const names = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Whoever is added and lives catches up, again and again. */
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

it('those that cannot drop their replica leave room for those that can', () => {
  const world = new DecisionWorld([1, 2, 3, 4], { reassignmentsMax: 2 });
  for (const name of names) {
    // In whatever order they are looked at, some that wait come before one that does not.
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
      world.propose(world.proposal(name, [...isr], { handedOverTo: successor }));
      for (const id of isr) world.answer(name, id, leaderEpoch, 10);
    }
  }
  expect(leftOn(world, 1)).toEqual([]);
});

it('those to a broker that died leave room for those to another one', () => {
  const world = new DecisionWorld([1, 2, 3, 4], { reassignmentsMax: 2 });
  for (const name of names) world.createTopic(name, { assignment: [[2, 1].map(nodeId)] });
  world.commit(decideIntent(world.image, nodeId(4), 'drain'));
  world.commit(decideIntent(world.image, nodeId(1), 'remove'));
  world.settle();
  world.heartbeat(3, { diskFailing: true });
  world.commit(decideIntent(world.image, nodeId(4), 'serve'));
  catchUp(world, names);
  expect(leftOn(world, 1)).toHaveLength(2);
});

it('those to a full broker leave room for those to another one, and are no more themselves', () => {
  const world = new DecisionWorld([1, 2, 3], { reassignmentsMax: 2 });
  for (const name of names) {
    world.createTopic(`to-full-${name}`, { assignment: [[2, 1].map(nodeId)] });
    world.createTopic(name, { assignment: [[3, 1].map(nodeId)] });
  }
  noteDisk(world.upkeep.moves, nodeId(3), true);
  world.commit(decideIntent(world.image, nodeId(1), 'remove'));
  catchUp(world, names);
  expect(leftOn(world, 1)).toEqual([]);
  expect(names.filter((name) => world.partition(`to-full-${name}`).adding.length > 0)).toHaveLength(
    2,
  );
});
