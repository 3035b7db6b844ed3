/** More moves off a broker are never done than are made at a time, as to one that it does not reach. */
import { expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { defaultUpkeep } from '../../../controller/state/core/upkeep.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { DecisionWorld } from './decision-world.ts';

const { movesMax, moveTimeoutMs } = defaultUpkeep;

function statesOf(world: DecisionWorld): PartitionState[] {
  return [...world.topic('orders').partitions.values()];
}

/** Broker 1 is drained. */
function drained(assignment: number[][]): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4]);
  world.createTopic('orders', { assignment: assignment.map((ids) => ids.map(nodeId)) });
  world.commit(decideIntent(world.image, nodeId(1), 'drain'));
  return world;
}

/** Moves to one broker are done, from a partition on, and the time of the rest passes; ten times. */
function handOver(world: DecisionWorld, to: number, from = 0): void {
  for (let times = 0; times < 10; times++) {
    world.settle();
    for (const { partition, leaderEpoch, partitionEpoch, leader, successor } of statesOf(world)) {
      if (successor !== to || partition < from) continue;
      const change = { partition, leaderEpoch, partitionEpoch, handedOverTo: successor };
      world.propose(world.proposal('orders', [], change), leader);
    }
    world.electAll(to);
    world.nowMs += moveTimeoutMs;
  }
}

function ledBy(world: DecisionWorld, id: number): number {
  return statesOf(world).filter(({ leader }) => leader === id).length;
}

it('they do not keep the lead of what a third broker can take', () => {
  const world = drained(Array.from({ length: 4 * movesMax }, (_, at) => [1, 2 + (at % 2)]));
  handOver(world, 3);
  expect(ledBy(world, 3)).toBe(2 * movesMax);
});

it('they leave room for the stop of another broker, at once', () => {
  const world = drained([...Array.from({ length: movesMax }, () => [1, 2]), [4, 3]]);
  handOver(world, 3);
  world.settle();
  world.heartbeat(4, { wantsShutdown: true });
  world.settle();
  expect(world.partition('orders', movesMax).successor).toBe(3);
});

it('those to the same broker that can be done have their turn', () => {
  const world = drained(Array.from({ length: movesMax + 10 }, () => [1, 2]));
  handOver(world, 2, movesMax);
  expect(ledBy(world, 2)).toBe(10);
});
