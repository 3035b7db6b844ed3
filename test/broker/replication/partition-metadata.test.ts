import { describe, expect, it } from 'vitest';
import { partitionMetadata } from '../../../broker/replication/partition-metadata.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { DecisionWorld } from '../../controller/state/decision-world.ts';
import {
  applyInput,
  committed,
  leader,
  nodes,
  produce,
  replies,
  report,
  stored,
} from './core/builders.ts';

/** Brokers 1 and 2 share a machine since after the topic was created. Broker 3 has its own. */
function duplicatesWhileMoving(from: readonly number[], to: readonly number[]) {
  const world = new DecisionWorld([1, 2, 3]);
  world.createTopic('orders', { assignment: [nodes(...from)] });
  for (const node of [1, 2]) world.restart(node, 2, { machine: 'shared' });
  const move = { topic: 'orders', partition: partitionNumber(0), replicas: nodes(...to) };
  world.commit(decideReassignment(world.image, move));
  const topic = topicNamed(world.image, 'orders');
  invariant(topic !== undefined, 'the topic was created');
  return partitionMetadata(world.image, topic, world.partition('orders')).duplicates;
}

describe('a replica that moves within a machine', () => {
  const duplicates = duplicatesWhileMoving([1, 3], [2, 3]);

  it('counts once towards min ISR', () => {
    const state = leader({ duplicates });
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    const shrunk = applyInput(state, committed(2, { duplicates, isr: nodes(1, 2) }));
    expect(replies(shrunk)).toEqual(['1 NOT_ENOUGH_REPLICAS_AFTER_APPEND maybe-written']);
    expect(state.highWatermark).toBe(0);
    expect(replies(produce(state))).toEqual(['1 NOT_ENOUGH_REPLICAS not-written']);
  });

  it('counts once towards a semi-sync acknowledgement', () => {
    const state = leader({ duplicates, semiSyncMembers: nodes(1, 2, 3) });
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    expect(replies(report(state, 3, 1))).toEqual(['1 acked']);
  });
});

describe('replicas that were rescheduled onto one machine', () => {
  it('keep accepting writes while a reassignment separates them', () => {
    const state = leader({ duplicates: duplicatesWhileMoving([1, 2], [1, 3]), isr: nodes(1, 2) });
    produce(state);
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual(['1 acked']);
  });
});
