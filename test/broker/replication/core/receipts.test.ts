/** What a write is told, also one that is sent a second time. */
import { expect, test } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import {
  committed,
  leader,
  nodes,
  only,
  produce,
  replica,
  replies,
  report,
  stored,
  take,
  tick,
} from './builders.ts';

const receipts = (effects: Effect[]) =>
  only(effects, 'reply').map(({ result }) =>
    result.kind === 'failed' ? result.code : result.receipt,
  );

/** The first record comes again. */
const verdict = { kind: 'duplicate', baseOffset: offset(0), endOffset: offset(1) } as const;

function written(state: PartitionState): PartitionState {
  produce(state, { acks: 'none' });
  stored(state, 1);
  return state;
}

test('a receipt names those that have stored the batch, and nobody else', () => {
  const state = leader();
  expect(receipts(produce(state, { acks: 'none' }))).toMatchObject([{ storedBy: [] }]);
  produce(state, { acks: 'leader' });
  report(state, 2, 2);
  report(state, 3, 1);
  expect(receipts(stored(state, 2))).toMatchObject([{ storedBy: [1, 2], isDuplicate: false }]);
});

test('a duplicate is told the epoch in which it was first written', () => {
  const state = replica(1);
  take(state, committed(1, { leaderEpoch: leaderEpoch(3) }));
  const told = receipts(produce(state, { acks: 'leader', verdict }));
  expect(told).toMatchObject([{ baseOffset: 0, leaderEpoch: 1, isDuplicate: true }]);
});

test('a duplicate does not wait behind later writes', () => {
  const state = written(leader());
  produce(state, { token: 2 });
  produce(state, { token: 3 });
  produce(state, { token: 4, verdict });
  report(state, 2, 1);
  expect(replies(report(state, 3, 1))).toEqual(['4 acked']);
});

test('without the lease a duplicate is not acknowledged by the leader alone', () => {
  const state = written(leader());
  take(state, { kind: 'lease', isHeld: false });
  expect(replies(produce(state, { acks: 'leader', verdict }))).toEqual([
    '1 LEASE_LOST maybe-written',
  ]);
});

test('a lease that is renewed fails no write', () => {
  const state = leader();
  produce(state, { acks: 'leader' });
  expect(take(state, { kind: 'lease', isHeld: true })).toEqual([]);
});

test('a batch that is in the log is never told that it was not written', () => {
  const state = written(leader({}, { semiSyncReplicas: 0 }));
  const forgotten = { kind: 'refused', code: 'DUPLICATE_SEQUENCE' } as const;
  expect(replies(produce(state, { verdict: forgotten }))).toEqual([
    '1 DUPLICATE_SEQUENCE maybe-written',
  ]);
  expect(replies(produce(state, { acks: 'semi-sync', verdict }))).toEqual([
    '1 SEMI_SYNC_OFF maybe-written',
  ]);
});

test('what keeps one level from being reached refuses no other, fresh or duplicate', () => {
  const state = written(leader({ isr: nodes(1) }, { semiSyncReplicas: 0 }));
  expect(replies(produce(state, { acks: 'leader', verdict }))).toEqual(['1 acked']);
  expect(replies(produce(state, { acks: 'none' }))).toEqual(['1 acked']);
});

test('a request that is less patient than the topic times out by its own deadline', () => {
  const state = leader();
  produce(state, { acks: 'semi-sync', deadlineMs: 300 });
  expect(replies(tick(state, 300))).toEqual(['1 SEMI_SYNC_TIMEOUT maybe-written']);
});

test('a replica that has stopped refuses a write for certain', () => {
  const state = leader();
  take(state, { kind: 'stop' });
  expect(replies(produce(state))).toEqual(['1 NOT_LEADER not-written']);
});
