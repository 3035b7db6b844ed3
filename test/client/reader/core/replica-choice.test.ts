import { describe, expect, it } from 'vitest';
import {
  chooseReplica,
  type ReplicaCandidate,
} from '../../../../client/reader/core/replica-choice.ts';
import { nodeId } from '../../../../proto/model/ids.ts';

const replica = (id: number, more: Partial<ReplicaCandidate> = {}): ReplicaCandidate => ({
  nodeId: nodeId(id),
  rack: `r${id}`,
  isLeader: id === 1,
  isInSync: true,
  isLive: true,
  isAvoided: false,
  ...more,
});

const nearest = (rack?: string) => ({ readFrom: 'nearest', rack, tieBreaker: 0 }) as const;

describe('choosing a replica to fetch from', () => {
  it('prefers a replica in the same rack only if it is live, in sync and has not failed recently', () => {
    const all = [replica(1), replica(2), replica(3)];
    expect(chooseReplica(all, nearest('r3'))?.nodeId).toBe(3);
    for (const unhealthy of [{ isInSync: false }, { isLive: false }, { isAvoided: true }]) {
      const chosen = chooseReplica([replica(1), replica(2), replica(3, unhealthy)], nearest('r3'));
      expect(chosen?.nodeId).not.toBe(3);
    }
  });

  it('falls back to the leader when every replica has failed recently', () => {
    const unhealthy = { isAvoided: true };
    const chosen = chooseReplica([replica(1, unhealthy), replica(2, unhealthy)], nearest());
    expect(chosen?.nodeId).toBe(1);
    expect(chooseReplica([], nearest())).toBeUndefined();
  });
});
