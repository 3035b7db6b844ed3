import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../controller/state/core/brokers/intents.ts';
import { decideReassignment } from '../../../../controller/state/core/reassignment.ts';
import { targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import { DecisionWorld, rejection } from '../decision-world.ts';
import { decideDraw, draws } from '../random-cluster.ts';

/** One broker per letter, which names its machine. */
function worldOn(machines: string): DecisionWorld {
  const world = new DecisionWorld([], { rebalanceIntervalMs: 100 });
  for (const [index, machine] of machines.split('').entries())
    world.restart(index + 1, 1, { machine });
  return world;
}

function reassign({ image }: DecisionWorld, replicas: readonly number[]) {
  return decideReassignment(image, {
    topic: 'orders',
    partition: partitionNumber(0),
    replicas: replicas.map(nodeId),
  });
}

function placedOn(machines: string, replicas: readonly number[]): DecisionWorld {
  const world = worldOn(machines);
  world.createTopic('orders', { assignment: [replicas.map(nodeId)] });
  return world;
}

describe('the machine rule', () => {
  it('holds after every step of a random history', { tags: 'slow' }, async () => {
    const layouts = fc.string({
      unit: fc.constantFrom('a', 'b', 'c', 'd'),
      minLength: 6,
      maxLength: 6,
    });
    const histories = fc.array(draws, { minLength: 30, maxLength: 120, size: 'max' });
    await fc.assert(
      fc.property(layouts, histories, (machines, history) => {
        const world = worldOn(machines);
        world.createTopic('orders', { partitions: 3 });
        world.createTopic('__groups', { partitions: 2, replicationFactor: 1, isInternal: true });
        return history.every((draw, step) => {
          const outcome = decideDraw(world, draw, step);
          if (outcome === undefined) world.settle();
          else if (outcome.kind === 'decided') world.commit(outcome);
          const { topics, brokers } = world.image;
          return topics
            .values()
            .flatMap(({ partitions }) => partitions.values().map(targetReplicas))
            .every(
              (nodes) =>
                new Set(nodes.map((node) => brokers.get(node)?.machine ?? node)).size ===
                nodes.length,
            );
        });
      }),
      { numRuns: 200 },
    );
  });

  it('uses machines that are down rather than one machine twice', () => {
    const world = worldOn('aabbcc');
    for (const node of [3, 4, 5, 6]) world.heartbeat(node, { diskFailing: true });
    world.createTopic('orders');
    expect(world.partition('orders').replicas.map((node) => world.broker(node).machine)).toEqual([
      'a',
      'b',
      'c',
    ]);
  });

  it('caps default and internal replication factors at the number of machines', () => {
    const world = worldOn('aabb');
    world.createTopic('orders');
    world.createTopic('__groups', { replicationFactor: 1, isInternal: true });
    world.nowMs += 100;
    world.settle();
    for (const name of ['orders', '__groups'])
      expect(world.partition(name).replicas).toHaveLength(2);
  });

  it('explains why a request is impossible', () => {
    const world = placedOn('aab', [1, 3]);
    expect(() => world.createTopic('t', { replicationFactor: 3 })).toThrow(
      'the 3 brokers run on 2',
    );
    expect(() => world.createTopic('t', { assignment: [[1, 2].map(nodeId)] })).toThrow(
      'brokers 1 and 2 are both on machine "a"',
    );
    expect(rejection(reassign(world, [1, 2])).message).toContain('both on machine "a"');
    expect(rejection(decideIntent(world.image, nodeId(3), 'remove')).message).toContain(
      'add a machine',
    );
  });

  it('moves the replicas of a removed broker within its machine if no other is free', () => {
    const world = placedOn('abba', [1, 2]);
    world.commit(decideIntent(world.image, nodeId(1), 'remove'));
    world.settle();
    expect(targetReplicas(world.partition('orders'))).toEqual([4, 2]);
  });

  it('holds when the second of two overlapping reassignments is cancelled', () => {
    const world = placedOn('abcad', [1, 2, 3]);
    world.commit(reassign(world, [4, 2, 3]));
    world.propose(world.proposal('orders', [1, 2, 3, 4]));
    world.heartbeat(3, { diskFailing: true });
    world.commit(reassign(world, [4, 2, 5]));
    world.commit(reassign(world, []));
    expect(targetReplicas(world.partition('orders'))).toEqual([1, 2, 3]);
  });

  it('accepts a broker that restarts beside another replica, and keeps both if a repair is cancelled', () => {
    const world = placedOn('abcd', [1, 2, 3]);
    world.restart(3, 2, { machine: 'a' });
    world.commit(reassign(world, [1, 2, 4]));
    world.commit(reassign(world, []));
    expect(targetReplicas(world.partition('orders'))).toEqual([1, 2, 3]);
  });
});
