/** A replica whose log has failed. */
import { expect, test } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { leader, metadata, only, replica, take } from './builders.ts';

const told = (change: number, epoch: number, node: number | undefined) => ({
  kind: 'metadata' as const,
  metadata: metadata({
    leader: node === undefined ? undefined : nodeId(node),
    leaderEpoch: leaderEpoch(epoch),
    partitionEpoch: partitionEpoch(change),
  }),
});

test('resigns each epoch that it is to lead, once, and neither promises nor follows', () => {
  const state = leader();
  expect(only(take(state, { kind: 'log-failed' }), 'resign')).toMatchObject([{ leaderEpoch: 1 }]);
  expect(take(state, told(2, 1, 1))).toEqual([]);
  expect(take(state, told(3, 2, undefined))).toEqual([]);
  expect(take(state, told(4, 2, 1))).toEqual([{ kind: 'resign', leaderEpoch: 2 }]);
  expect(take(state, told(5, 2, 1))).toEqual([]);
  expect(take(state, told(7, 3, 2))).toEqual([]);
  expect(state.role.kind).toBe('stopped');
});

test('knows what was committed last: a lost resignation and a repair are judged by that', () => {
  const state = leader();
  take(state, { kind: 'log-failed' });
  take(state, told(3, 2, 2));
  take(state, told(2, 2, undefined));
  expect(state.metadata).toMatchObject({ leader: 2, leaderEpoch: 2 });
});

test('resigns an epoch in which it was elected during a cut that fails', () => {
  const state = replica(3);
  take(state, told(2, 2, 2));
  const answer = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
  take(state, { kind: 'stream-answered', stream: 1, leaderEpoch: leaderEpoch(2), answer });
  expect(only(take(state, told(3, 3, 1)), 'resign')).toEqual([]);
  expect(take(state, { kind: 'log-failed' })).toEqual([{ kind: 'resign', leaderEpoch: 3 }]);
  expect(take(state, told(4, 3, 1))).toEqual([]);
});

test('a follower has nothing to resign', () => {
  const state = replica(3);
  take(state, told(2, 2, 2));
  expect(take(state, { kind: 'log-failed' })).toEqual([{ kind: 'close-stream', stream: 1 }]);
});
