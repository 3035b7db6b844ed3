/** The pauses of a drain between two brokers whose last move was not done. */
import { expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { defaultUpkeep, isUpkeepDue } from '../../../controller/state/core/upkeep.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { DecisionWorld } from './decision-world.ts';

const { balanceMs, moveTimeoutMs } = defaultUpkeep;

/** Broker 1 leads, and hands nothing over. */
function twoBrokers(): DecisionWorld {
  const world = new DecisionWorld([1, 2]);
  for (const name of ['orders', 'hindered'])
    world.createTopic(name, { assignment: [[1, 2].map(nodeId)] });
  return world;
}

function intend(world: DecisionWorld, intent: 'drain' | 'serve'): void {
  world.commit(decideIntent(world.image, nodeId(1), intent));
  world.settle();
}

/** Lets time pass; how often the leader of `orders` was asked to hand over in it. */
function asksWithin(world: DecisionWorld, ms: number): number {
  world.events.length = 0;
  for (const endMs = world.nowMs + ms; world.nowMs < endMs; world.settle()) world.nowMs += 200;
  return world.events.filter(
    ({ kind, subject }) => kind === 'hand-over-asked' && subject === 'orders/0',
  ).length;
}

it.each([
  ['balance', [2, 1]],
  ['reassignment', [2]],
])('a pause ends though a %s fails at another partition meanwhile', (_, replicas) => {
  const world = twoBrokers();
  const place = { topic: 'hindered', partition: partitionNumber(0) };
  world.commit(decideReassignment(world.image, { ...place, replicas: replicas.map(nodeId) }));
  asksWithin(world, 2.5 * balanceMs);
  intend(world, 'drain');
  expect(asksWithin(world, 4 * balanceMs)).toBeGreaterThan(1);
});

it('a drain is tried again at once where the move before it failed long ago', () => {
  const world = twoBrokers();
  intend(world, 'drain');
  intend(world, 'serve');
  asksWithin(world, 2 * balanceMs);
  intend(world, 'drain');
  expect(asksWithin(world, moveTimeoutMs)).toBe(1);
});

it('no partition is looked at for a drain that pauses', () => {
  const world = twoBrokers();
  intend(world, 'drain');
  asksWithin(world, 4 * moveTimeoutMs);
  expect(world.partition('orders').successor).toBeUndefined();
  expect(isUpkeepDue(world.upkeep, world.image, world.nowMs)).toBe(false);
  expect(asksWithin(world, 5 * moveTimeoutMs)).toBe(1);
});
