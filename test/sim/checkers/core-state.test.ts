import { describe, expect, it } from 'vitest';
import type { Leader, ReplicaState } from '../../../broker/replication/core/state.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { leader, produce } from '../../broker/replication/core/builders.ts';
import { checkCoreState } from './core-state.ts';

type Corruption = (state: ReplicaState, role: Leader) => unknown;

describe('the checker of the replication core’s state', () => {
  it.each<[string, Corruption]>([
    ['could lead its epoch a second time', (state) => (state.forfeitedEpoch = -1)],
    ['records are not in its epoch', (state) => (state.log.epochs = [])],
    [
      'is beyond',
      (_, { followers }) => followers.forEach((each) => (each.logEndOffset = offset(9))),
    ],
    ['is not in its ISR', (_, role) => (role.committed = { ...role.committed, isr: [nodeId(2)] })],
    ['is waiting twice', (_, { waiting }) => waiting.semiSync.push(...waiting.all)],
    ['out of order', (_, { waiting }) => waiting.all.reverse()],
    ['committed acks=all write is still waiting', (state) => (state.highWatermark = offset(1))],
  ])('reports "%s"', (message, corrupt) => {
    const state = leader();
    produce(state, { token: 1 });
    produce(state, { token: 2 });
    checkCoreState(state);
    corrupt(state, state.role as Leader);
    expect(() => checkCoreState(state)).toThrow(message);
  });
});
