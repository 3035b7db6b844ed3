import { describe, expect, it } from 'vitest';
import { needsTimer } from '../../../../broker/replication/core/leader.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  applyInput,
  close,
  committed,
  effectsOfKind,
  fireTimer,
  follower,
  leader,
  metadata,
  nodes,
  open,
  produce,
  replica,
  replies,
  report,
  respondToProposal,
  stored,
} from './builders.ts';

const leaderless = metadata({
  leader: undefined,
  leaderEpoch: leaderEpoch(2),
  partitionEpoch: partitionEpoch(2),
});

describe('leader high watermark', () => {
  it('advances to the lowest offset stored by the ISR, including pending additions', () => {
    const state = leader();
    produce(state, { count: 3 });
    stored(state, 3);
    report(state, 2, 3);
    expect(state.highWatermark).toBe(0);
    report(state, 3, 2);
    expect(state.highWatermark).toBe(2);
  });

  it('does not advance below min ISR', () => {
    const state = leader({ isr: nodes(1) });
    produce(state, { acks: 'leader' });
    stored(state, 1);
    expect(state.highWatermark).toBe(0);
  });

  it('waits for a follower proposed for the ISR until the controller definitely rejects it', () => {
    const state = leader({ isr: nodes(1, 2) });
    const [proposed] = effectsOfKind(report(state, 3, 0), 'propose');
    expect(proposed?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2, 3]);
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    expect(state.highWatermark).toBe(0);
    const response = { kind: 'rejected', partitionEpoch: partitionEpoch(1) } as const;
    respondToProposal(state, response);
    expect(state.highWatermark).toBe(1);
  });

  it('keeps waiting for a follower proposed for the ISR if only the retry is known to be rejected', () => {
    const state = leader({ isr: nodes(1, 2) });
    report(state, 3, 0);
    respondToProposal(state, { kind: 'unknown' });
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    const again = effectsOfKind(fireTimer(state, 1_000, 0), 'propose');
    expect(again.map(({ proposal }) => proposal.proposal)).toEqual([2]);
    const response = { kind: 'rejected', partitionEpoch: partitionEpoch(1) } as const;
    const reaffirmed = respondToProposal(state, response);
    expect(effectsOfKind(reaffirmed, 'propose')[0]?.proposal.isr.length).toBe(2);
    expect(state.highWatermark).toBe(0);
    const isr = nodes(1, 2);
    applyInput(state, {
      kind: 'metadata',
      metadata: metadata({ isr, partitionEpoch: partitionEpoch(2) }),
    });
    expect(state.highWatermark).toBe(1);
  });

  it('ignores reports from an old stream or beyond the log end', () => {
    const state = leader();
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    report(state, 3, 2);
    open(state, 3, 2);
    report(state, 3, 1);
    expect(state.highWatermark).toBe(0);
  });

  it("does not count the leader's own log until its new epoch is persisted", () => {
    const state = replica(2);
    applyInput(state, { kind: 'metadata', metadata: metadata({ isr: nodes(1, 2) }) });
    open(state, 2);
    report(state, 2, 2);
    expect(state.highWatermark).toBe(0);
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(1) });
    expect(state.highWatermark).toBe(2);
  });
});

describe('leader acknowledgements', () => {
  it('acknowledges acks=none at once, acks=leader when stored and acks=all when committed', () => {
    const state = leader();
    expect(replies(produce(state, { token: 1, acks: 'none' }))).toEqual(['1 acked']);
    produce(state, { token: 2, acks: 'leader' });
    produce(state, { token: 3, acks: 'all' });
    expect(replies(stored(state, 3))).toEqual(['2 acked']);
    report(state, 2, 3);
    expect(replies(report(state, 3, 3))).toEqual(['3 acked']);
  });

  it('fails pending requests as maybe-written on step-down', () => {
    const state = leader();
    produce(state, { token: 1, acks: 'leader' });
    produce(state, { token: 2, acks: 'all' });
    expect(replies(applyInput(state, { kind: 'metadata', metadata: leaderless }))).toEqual([
      '1 LEADERSHIP_LOST maybe-written',
      '2 LEADERSHIP_LOST maybe-written',
    ]);
  });

  it('times requests out as maybe-written, with an error code for each acks level', () => {
    const state = leader();
    produce(state, { token: 1, acks: 'all' });
    produce(state, { token: 2, acks: 'semi-sync' });
    expect(replies(fireTimer(state, 1_000, 0))).toEqual(['2 SEMI_SYNC_TIMEOUT maybe-written']);
    expect(replies(fireTimer(state, 30_000, 0))).toEqual(['1 ACK_TIMEOUT maybe-written']);
  });

  it('marks acks=semi-sync writes as fallbacks from the timeout until followers catch up', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) }, { semiSyncOnTimeout: 'degrade' });
    produce(state, { token: 1, acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(fireTimer(state, 1_000, 0))).toEqual(['1 acked fallback']);
    produce(state, { token: 2, acks: 'semi-sync' });
    expect(replies(stored(state, 2))).toEqual(['2 acked fallback']);
    report(state, 2, 2);
    produce(state, { token: 3, acks: 'semi-sync' });
    expect(replies(stored(state, 3))).toEqual([]);
    expect(replies(report(state, 2, 3))).toEqual(['3 acked']);
  });

  it('fails writes that need only the leader when the broker lease expires', () => {
    const state = leader();
    produce(state, { token: 1, acks: 'leader' });
    const lost = applyInput(state, { kind: 'lease', isHeld: false });
    expect(replies(lost)).toEqual(['1 LEASE_LOST maybe-written']);
    expect(replies(produce(state, { token: 2, acks: 'none' }))).toEqual([
      '2 LEASE_LOST not-written',
    ]);
    produce(state, { token: 3, acks: 'all' });
    expect(state.log.logEndOffset).toBe(2);
  });

  it('times out one request among 200,000 without overflowing the stack', { tags: 'slow' }, () => {
    const state = leader();
    produce(state, { token: 1, deadlineMs: 1_000 });
    // Ten requests: each may hold 20,000 writes to one partition.
    for (let token = 2; token <= 200_000; token++) produce(state, { token });
    expect(replies(fireTimer(state, 1_000, 0))).toEqual(['1 ACK_TIMEOUT maybe-written']);
  });
});

describe('leader validating a produce request', () => {
  it.each([
    [{ acks: 'all' } as const, 'NOT_ENOUGH_REPLICAS'],
    [{ acks: 'none', expectedOffset: offset(9) } as const, 'OFFSET_MISMATCH'],
    [{ acks: 'none', isDiskFull: true } as const, 'DISK_FULL'],
    [
      { acks: 'none', verdict: { kind: 'rejected', code: 'PRODUCER_FENCED' } } as const,
      'PRODUCER_FENCED',
    ],
  ])('rejects %o with %s and appends nothing', (overrides, code) => {
    const state = leader({ isr: nodes(1) });
    expect(replies(produce(state, overrides))).toEqual([`1 ${code} not-written`]);
    expect(state.log.logEndOffset).toBe(0);
  });

  it('rejects acks=semi-sync when semi.sync.replicas is 0', () => {
    const state = leader({}, { semiSyncReplicas: 0 });
    expect(replies(produce(state, { acks: 'semi-sync' }))).toEqual([
      '1 SEMI_SYNC_DISABLED not-written',
    ]);
  });

  it('acknowledges a duplicate with its original offset once it meets the acks level', () => {
    const state = leader();
    produce(state, { token: 1 });
    const verdict = { kind: 'duplicate', baseOffset: offset(0), endOffset: offset(1) } as const;
    expect(replies(produce(state, { token: 2, verdict, isDiskFull: true }))).toEqual([]);
    expect(state.log.logEndOffset).toBe(1);
    stored(state, 1);
    report(state, 2, 1);
    const [first, second] = effectsOfKind(report(state, 3, 1), 'reply');
    expect(first).toMatchObject({ token: 1, result: { receipt: { isDuplicate: false } } });
    expect(second).toMatchObject({
      token: 2,
      result: { receipt: { baseOffset: 0, storedBy: [1, 2, 3], isDuplicate: true } },
    });
  });
});

describe('leader lag tracking', () => {
  it('proposes to remove a follower that stays behind for the lag time', () => {
    const state = leader();
    report(state, 2, 0);
    report(state, 3, 0);
    fireTimer(state, 0, 0);
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    expect(effectsOfKind(fireTimer(state, 4_000, 4_000), 'propose')).toEqual([]);
    const [proposed] = effectsOfKind(fireTimer(state, 6_000, 2_000), 'propose');
    expect(proposed?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2]);
  });

  it('does not re-add a hung follower while the high watermark is stuck below min ISR', () => {
    const state = leader({}, { minInsyncReplicas: 3 });
    report(state, 2, 0);
    report(state, 3, 0);
    fireTimer(state, 0, 0);
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    fireTimer(state, 4_000, 4_000);
    expect(effectsOfKind(fireTimer(state, 6_000, 2_000), 'propose')).toHaveLength(1);
    const shrunk = metadata(
      { isr: nodes(1, 2), partitionEpoch: partitionEpoch(2) },
      { minInsyncReplicas: 3 },
    );
    expect(
      effectsOfKind(applyInput(state, { kind: 'metadata', metadata: shrunk }), 'propose'),
    ).toEqual([]);
    expect(effectsOfKind(fireTimer(state, 7_000, 1_000), 'propose')).toEqual([]);
    const [joined] = effectsOfKind(report(state, 3, 1), 'propose');
    expect(joined?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2, 3]);
  });

  it('does not count its own stall as follower lag', () => {
    const state = leader();
    produce(state);
    stored(state, 1);
    expect(effectsOfKind(fireTimer(state, 60_000, 10), 'propose')).toEqual([]);
  });

  it('proposes to remove a disconnected follower from an idle partition', () => {
    const state = leader();
    report(state, 2, 0);
    report(state, 3, 0);
    fireTimer(state, 0, 0);
    close(state, 3);
    expect(needsTimer(state)).toBe(true);
    expect(effectsOfKind(fireTimer(state, 4_000, 4_000), 'propose')).toEqual([]);
    const [proposed] = effectsOfKind(fireTimer(state, 6_000, 2_000), 'propose');
    expect(proposed?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2]);
  });

  it('keeps a follower that reconnects within the lag time', () => {
    const state = leader();
    report(state, 2, 0);
    report(state, 3, 0);
    fireTimer(state, 0, 0);
    close(state, 3);
    fireTimer(state, 4_000, 4_000);
    open(state, 3, 2);
    report(state, 3, 0, 2);
    expect(effectsOfKind(fireTimer(state, 6_000, 2_000), 'propose')).toEqual([]);
    expect(needsTimer(state)).toBe(false);
  });

  it('needs no timer while the partition is idle', () => {
    const state = leader();
    report(state, 2, 0);
    report(state, 3, 0);
    expect(needsTimer(state)).toBe(false);
    produce(state);
    expect(needsTimer(state)).toBe(true);
  });
});

describe('needsTimer (whether a replica needs its periodic timer)', () => {
  /** A write that the follower has stored but the leader has not. */
  function write(state: ReplicaState, acks: 'leader' | 'all'): void {
    produce(state, { acks });
    report(state, 2, 1);
  }

  it.each<[string, (state: ReplicaState) => unknown]>([
    ['a pending acks=leader write', (state) => write(state, 'leader')],
    ['a pending acks=all write', (state) => write(state, 'all')],
    [
      'a leadership transfer',
      (state) => applyInput(state, { kind: 'transfer', successor: nodeId(2), deadlineMs: 500 }),
    ],
    [
      'a semi-sync set',
      (state) =>
        applyInput(state, committed(2, { isr: nodes(1, 2), semiSyncMembers: nodes(1, 2) })),
    ],
    ['a proposal', (state) => [open(state, 3), report(state, 3, 0), close(state, 3)]],
  ])('is true with %s', (_what, begin) => {
    const state = leader({ isr: nodes(1, 2) }, {}, [2]);
    report(state, 2, 0);
    expect(needsTimer(state)).toBe(false);
    begin(state);
    expect(needsTimer(state)).toBe(true);
  });

  it('is false on a follower', () => {
    expect(needsTimer(follower(3))).toBe(false);
  });

  it('is false for a disconnected follower outside the ISR, until it reconnects', () => {
    const state = leader();
    report(state, 2, 0);
    report(state, 3, 0);
    close(state, 3);
    expect(needsTimer(state)).toBe(true);
    const shrunk = metadata({ isr: nodes(1, 2), partitionEpoch: partitionEpoch(2) });
    applyInput(state, { kind: 'metadata', metadata: shrunk });
    expect(needsTimer(state)).toBe(false);
    open(state, 3, 2);
    expect(needsTimer(state)).toBe(true);
    expect(effectsOfKind(report(state, 3, 0, 2), 'propose')).toHaveLength(1);
  });
});
