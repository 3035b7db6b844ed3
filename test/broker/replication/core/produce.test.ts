import { describe, expect, it } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import {
  applyInput,
  committed,
  effectsOfKind,
  fireTimer,
  leader,
  nodes,
  produce,
  replica,
  replies,
  report,
  stored,
} from './builders.ts';

const receipts = (effects: Effect[]) =>
  effectsOfKind(effects, 'reply').map(({ result }) =>
    result.kind === 'failed' ? result.code : result.receipt,
  );

/** The verdict for a retry of the first record. */
const verdict = { kind: 'duplicate', baseOffset: offset(0), endOffset: offset(1) } as const;

function written(state: ReplicaState): ReplicaState {
  produce(state, { acks: 'none' });
  stored(state, 1);
  return state;
}

describe('leader handling a produce request', () => {
  it('acknowledges a batch with exactly the replicas that have stored it', () => {
    const state = leader();
    expect(receipts(produce(state, { acks: 'none' }))).toMatchObject([{ storedBy: [] }]);
    produce(state, { acks: 'leader' });
    report(state, 2, 2);
    report(state, 3, 1);
    expect(receipts(stored(state, 2))).toMatchObject([{ storedBy: [1, 2], isDuplicate: false }]);
  });

  it('returns the original leader epoch for a duplicate', () => {
    const state = replica(1);
    applyInput(state, committed(1, { leaderEpoch: leaderEpoch(3) }));
    const results = receipts(produce(state, { acks: 'leader', verdict }));
    expect(results).toMatchObject([{ baseOffset: 0, leaderEpoch: 1, isDuplicate: true }]);
  });

  it('does not queue a duplicate behind later writes', () => {
    const state = written(leader());
    produce(state, { token: 2 });
    produce(state, { token: 3 });
    produce(state, { token: 4, verdict });
    report(state, 2, 1);
    expect(replies(report(state, 3, 1))).toEqual(['4 acked']);
  });

  it('fails an acks=leader duplicate after the broker lease has expired', () => {
    const state = written(leader());
    applyInput(state, { kind: 'lease', isHeld: false });
    expect(replies(produce(state, { acks: 'leader', verdict }))).toEqual([
      '1 LEASE_LOST maybe-written',
    ]);
  });

  it('keeps pending writes when the broker lease is renewed', () => {
    const state = leader();
    produce(state, { acks: 'leader' });
    expect(applyInput(state, { kind: 'lease', isHeld: true })).toEqual([]);
  });

  it('never reports not-written for a batch that is in the log', () => {
    const state = written(leader({}, { semiSyncReplicas: 0 }));
    const forgotten = { kind: 'rejected', code: 'DUPLICATE_SEQUENCE' } as const;
    expect(replies(produce(state, { verdict: forgotten }))).toEqual([
      '1 DUPLICATE_SEQUENCE maybe-written',
    ]);
    expect(replies(produce(state, { acks: 'semi-sync', verdict }))).toEqual([
      '1 SEMI_SYNC_DISABLED maybe-written',
    ]);
  });

  it('accepts weaker acks levels while stronger ones are unavailable', () => {
    const state = written(leader({ isr: nodes(1) }, { semiSyncReplicas: 0 }));
    expect(replies(produce(state, { acks: 'leader', verdict }))).toEqual(['1 acked']);
    expect(replies(produce(state, { acks: 'none' }))).toEqual(['1 acked']);
  });

  it('uses the request deadline if it is shorter than the semi-sync timeout', () => {
    const state = leader();
    produce(state, { acks: 'semi-sync', deadlineMs: 300 });
    expect(replies(fireTimer(state, 300))).toEqual(['1 SEMI_SYNC_TIMEOUT maybe-written']);
  });

  it('rejects a write as not-written on a stopped replica', () => {
    const state = leader();
    applyInput(state, { kind: 'stop' });
    expect(replies(produce(state))).toEqual(['1 NOT_LEADER not-written']);
  });
});
