import { describe, expect, it } from 'vitest';
import { planReplicationFactor } from '../../../../client/admin/core/replication-factor.ts';

const brokers = ['a', 'a', 'b'].map((rack, index) => ({
  nodeId: index + 1,
  rack,
  isServing: true,
  replicas: index,
}));

describe('planReplicationFactor', () => {
  it('adds no replica on a machine that has one', () => {
    const shards = brokers.map((broker) => ({ ...broker, machine: broker.rack }));
    const partition = { partition: 0, leader: 1, replicas: [1], isr: [1] };
    expect(planReplicationFactor(shards, [partition], 3)[0]?.to).toEqual([1, 3]);
  });

  it.each([
    ['adds a replica in another rack', [1], [1], [1, 3]],
    ['removes a replica that shares a rack', [1, 2, 3], [1, 2, 3], [1, 3]],
    ['removes a replica outside the ISR first', [1, 2, 3], [1, 2], [1, 2]],
  ])('%s', (_, replicas, isr, to) => {
    expect(
      planReplicationFactor(brokers, [{ partition: 0, leader: 1, replicas, isr }], 2),
    ).toMatchObject([{ to }]);
  });
});
