import { describe, expect, it } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import { isFallingBack } from '../../../../broker/replication/core/semi-sync.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  applyInput,
  committed,
  effectsOfKind,
  events,
  fireTimer,
  leader,
  metadata,
  nodes,
  produce,
  replies,
  report,
  respondToProposal,
  stored,
} from './builders.ts';

describe('acks=semi-sync writes', () => {
  it('are acknowledged only after the controller has recorded which replicas may hold them', () => {
    const state = leader();
    const proposed = effectsOfKind(produce(state, { acks: 'semi-sync' }), 'propose');
    expect(proposed.map(({ proposal }) => proposal.semiSync)).toEqual(['open']);
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    const opened = applyInput(state, committed(2, { semiSyncMembers: nodes(1, 2, 3) }));
    expect(replies(opened)).toEqual(['1 acked']);
  });

  it('are not acknowledged until the leader itself has stored them', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) });
    produce(state, { acks: 'semi-sync' });
    report(state, 2, 1);
    expect(replies(report(state, 3, 1))).toEqual([]);
    expect(replies(stored(state, 1))).toEqual(['1 acked']);
  });

  it('do not count a replica whose removal from the semi-sync set is pending', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) });
    report(state, 3, 0);
    produce(state, { acks: 'semi-sync', token: 1 });
    stored(state, 1);
    fireTimer(state, 0, 0);
    const [proposed] = effectsOfKind(fireTimer(state, 500, 6_000), 'propose');
    expect(proposed?.proposal.isr.map((member) => member.nodeId)).toEqual([1]);
    expect(replies(report(state, 2, 1))).toEqual([]);
  });

  it('must be on enough remaining replicas before the semi-sync set shrinks', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) });
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    report(state, 2, 1);
    const replicas = metadata().replicas.map((replica) => ({
      ...replica,
      isEligible: replica.nodeId !== 2,
    }));
    const sets = { isr: nodes(1, 3), semiSyncMembers: nodes(1, 2, 3), replicas };
    const shrunk = applyInput(state, committed(2, sets));
    expect(effectsOfKind(shrunk, 'propose')).toEqual([]);
    const [settled] = effectsOfKind(report(state, 3, 1), 'propose');
    expect(settled?.proposal).toMatchObject({ semiSync: 'settle', semiSyncReplicas: 2 });
  });

  it('are not acknowledged while the leader is asking to clear an unused semi-sync set', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) });
    report(state, 2, 0);
    report(state, 3, 0);
    const [closing] = effectsOfKind(fireTimer(state, 61_000), 'propose');
    expect(closing?.proposal.semiSync).toBe('close');
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    const response = { kind: 'rejected', partitionEpoch: partitionEpoch(1) } as const;
    const effects = respondToProposal(state, response);
    expect(replies(effects)).toEqual(['1 acked']);
  });

  it('are not acknowledged while a request to clear the semi-sync set may still commit', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) });
    report(state, 2, 0);
    report(state, 3, 0);
    fireTimer(state, 61_000);
    respondToProposal(state, { kind: 'unknown' });
    fireTimer(state, 62_000, 0);
    const response = { kind: 'rejected', partitionEpoch: partitionEpoch(1) } as const;
    respondToProposal(state, response);
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    const members = { semiSyncMembers: nodes(1, 2, 3) };
    expect(replies(applyInput(state, committed(2, members)))).toEqual(['1 acked']);
  });

  it('obey a raised semi.sync.replicas before the controller has recorded it for elections', () => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) }, { semiSyncReplicas: 3 });
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    const effects = report(state, 3, 1);
    expect(replies(effects)).toEqual(['1 acked']);
    expect(effectsOfKind(effects, 'propose')[0]?.proposal).toMatchObject({
      semiSync: 'settle',
      semiSyncReplicas: 3,
    });
  });

  it('are not reported as having more copies when semi.sync.replicas is raised before a controller retry', () => {
    const sets = { semiSyncMembers: nodes(1, 2, 3) };
    const withK = (semiSyncReplicas: number) =>
      committed(1, { ...sets, settings: { ...metadata().settings, semiSyncReplicas } });
    const state = leader(sets);
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual(['1 acked']);
    applyInput(state, withK(1));
    respondToProposal(state, { kind: 'unknown' });
    // Only two replicas have the record. With k = 3, an election could miss both.
    applyInput(state, withK(3));
    expect(effectsOfKind(fireTimer(state, 200), 'propose')).toMatchObject([
      { proposal: { semiSync: 'settle', semiSyncReplicas: 1 } },
    ]);
  });

  it.each([
    ['all are in sync', nodes(1, 2, 3)],
    ['the ISR is smaller than the old k', nodes(1)],
  ])('obey a lowered semi.sync.replicas only once it is committed, when %s', (_, isr) => {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) });
    const settings = { ...metadata().settings, semiSyncReplicas: 1 };
    const lowered = applyInput(
      state,
      committed(2, { isr, semiSyncMembers: nodes(1, 2, 3), settings }),
    );
    expect(effectsOfKind(lowered, 'propose')).toMatchObject([
      { proposal: { semiSync: 'settle', semiSyncReplicas: 1 } },
    ]);
    produce(state, { acks: 'semi-sync' });
    expect(replies(stored(state, 1))).toEqual([]);
    const settled = committed(3, { isr, semiSyncMembers: isr, semiSyncReplicas: 1, settings });
    expect(replies(applyInput(state, settled))).toEqual(['1 acked']);
  });

  it('must be on a follower before it joins the ISR, if acknowledged before it connected', () => {
    const state = leader({ isr: nodes(1, 2), semiSyncMembers: nodes(1, 2, 3) });
    produce(state, { acks: 'leader', count: 2 });
    produce(state, { acks: 'semi-sync', token: 2 });
    stored(state, 3);
    report(state, 2, 3);
    const opened = { stream: 2, follower: nodeId(3) } as const;
    const before = state.role.kind === 'leader' ? state.role.followers.get(nodeId(3)) : undefined;
    expect(before?.joinsAt).toBe(0);
    applyInput(state, {
      kind: 'follower-opened',
      ...opened,
      brokerEpoch: state.metadata?.replicas[2]?.brokerEpoch ?? state.brokerEpoch,
      leaderEpoch: state.metadata?.leaderEpoch ?? state.verifiedEpoch,
      lastEpoch: undefined,
      logEndOffset: state.log.logStartOffset,
      partitionEpoch: partitionEpoch(1),
    });
    const after = state.role.kind === 'leader' ? state.role.followers.get(nodeId(3)) : undefined;
    expect(after?.joinsAt).toBe(3);
  });
});

describe('the semi-sync set (replicas that an election must consult)', () => {
  const sets = { semiSyncMembers: nodes(1, 2, 3) };
  const proposedChanges = (effects: Effect[]) =>
    effectsOfKind(effects, 'propose').map(({ proposal }) => proposal.semiSync);

  it('is kept for a minute after the last semi-sync write', () => {
    const state = leader(sets);
    for (const member of [2, 3]) report(state, member, 0);
    fireTimer(state, 50_000);
    produce(state, { acks: 'semi-sync', nowMs: 50_000 });
    stored(state, 1);
    for (const member of [2, 3]) report(state, member, 1);
    expect(proposedChanges(fireTimer(state, 110_000, 60_000))).toEqual([]);
    expect(proposedChanges(fireTimer(state, 110_001, 1))).toEqual(['close']);
  });

  it('is not cleared while an ISR member lacks acknowledged records', () => {
    const state = leader(sets, { maxLagTimeMs: 100_000 });
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    report(state, 2, 1);
    produce(state, { acks: 'semi-sync' });
    report(state, 3, 0);
    expect(proposedChanges(fireTimer(state, 61_000))).toEqual([]);
    expect(proposedChanges(report(state, 3, 1))).toEqual(['close']);
  });

  it('is cleared after pending writes time out when semi-sync is disabled', () => {
    const state = leader(sets);
    produce(state, { acks: 'semi-sync' });
    expect(proposedChanges(applyInput(state, committed(1, sets, { semiSyncReplicas: 0 })))).toEqual(
      [],
    );
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    const effects = fireTimer(state, 1_000);
    expect([replies(effects), proposedChanges(effects)]).toEqual([
      ['1 SEMI_SYNC_TIMEOUT maybe-written'],
      ['close'],
    ]);
  });

  it('is not created for pending writes once semi-sync is disabled', () => {
    const state = leader();
    produce(state, { acks: 'semi-sync' });
    expect(proposedChanges(applyInput(state, committed(2, {}, { semiSyncReplicas: 0 })))).toEqual(
      [],
    );
  });

  it.each([
    ['has grown', nodes(1, 2, 3)],
    ['has had a member replaced', nodes(1, 3)],
  ])('is reset to the ISR when the ISR %s', (_how, isr) => {
    const state = leader({ isr: nodes(1, 2), semiSyncMembers: nodes(1, 2) });
    applyInput(state, committed(2, { isr, semiSyncMembers: nodes(1, 2) }));
    expect(proposedChanges(report(state, 3, 0))).toEqual(['settle']);
  });

  it('keeps requiring a raised semi.sync.replicas that may still commit, even if it was lowered again', () => {
    const state = leader(sets);
    for (const member of [2, 3]) report(state, member, 0);
    expect(proposedChanges(applyInput(state, committed(1, sets, { semiSyncReplicas: 3 })))).toEqual(
      ['settle'],
    );
    applyInput(state, committed(1, sets));
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    expect(replies(report(state, 2, 1))).toEqual([]);
    expect(replies(report(state, 3, 1))).toEqual(['1 acked']);
  });
});

describe('falling back from acks=semi-sync to acks=leader', () => {
  const sets = { semiSyncMembers: nodes(1, 2, 3) };

  function waiting() {
    const state = leader(sets, { semiSyncOnTimeout: 'degrade' });
    produce(state, { acks: 'semi-sync' });
    return state;
  }

  it('falls back at the timeout and acknowledges every write that the leader has stored', () => {
    const state = waiting();
    produce(state, { token: 2, acks: 'semi-sync', nowMs: 500 });
    produce(state, { token: 3, acks: 'semi-sync', nowMs: 600 });
    stored(state, 2);
    expect(replies(fireTimer(state, 999))).toEqual([]);
    expect(replies(fireTimer(state, 1_000, 1))).toEqual(['1 acked fallback', '2 acked fallback']);
    expect(replies(stored(state, 3))).toEqual(['3 acked fallback']);
  });

  /** One request that timed out after 600 ms, followed by another with the same timeout. */
  function afterRequestTimeout() {
    const state = leader(sets, { semiSyncOnTimeout: 'degrade' });
    produce(state, { acks: 'semi-sync', deadlineMs: 600 });
    stored(state, 1);
    expect(replies(fireTimer(state, 600))).toEqual([expect.stringContaining('SEMI_SYNC_TIMEOUT')]);
    produce(state, { token: 2, acks: 'semi-sync', nowMs: 700, deadlineMs: 1_300 });
    stored(state, 2);
    return state;
  }

  it('falls back on time even if each request times out sooner', () => {
    const state = afterRequestTimeout();
    expect(replies(fireTimer(state, 999))).toEqual([]);
    expect(replies(fireTimer(state, 1_000, 1))).toEqual(['2 acked fallback']);
  });

  it('does not fall back early for a timed-out write that has been replicated since', () => {
    const state = afterRequestTimeout();
    report(state, 2, 1);
    expect(replies(fireTimer(state, 1_000))).toEqual([]);
  });

  it('does not fall back because of a slow disk on the leader', () => {
    expect(fireTimer(waiting(), 1_000)).toEqual([]);
  });

  it('does not fall back after the broker lease has expired', () => {
    const state = waiting();
    stored(state, 1);
    applyInput(state, { kind: 'lease', isHeld: false });
    expect(fireTimer(state, 1_000)).toEqual([]);
  });

  it('never falls back for a write that arrives after the topic was configured to fail on timeout', () => {
    const state = waiting();
    stored(state, 1);
    fireTimer(state, 1_000);
    expect(isFallingBack(state)).toBe(true);
    applyInput(state, committed(1, sets));
    expect(isFallingBack(state)).toBe(false);
    produce(state, { token: 2, acks: 'semi-sync', nowMs: 1_000 });
    expect(replies(stored(state, 2))).toEqual([]);
  });

  it('recovers without pending writes once a follower has caught up', () => {
    const state = waiting();
    stored(state, 1);
    fireTimer(state, 1_000);
    expect(events(report(state, 2, 0))).toEqual([]);
    expect(events(report(state, 2, 1))).toEqual([{ event: 'semi-sync-recovered' }]);
  });

  it('waits for a follower again after the unused semi-sync set was cleared', () => {
    const state = waiting();
    stored(state, 1);
    fireTimer(state, 1_000);
    applyInput(state, committed(2, { semiSyncMembers: [] }, { semiSyncOnTimeout: 'degrade' }));
    expect(events(report(state, 2, 0))).toEqual([]);
    expect(events(report(state, 2, 1))).toEqual([{ event: 'semi-sync-recovered' }]);
    produce(state, { token: 2, acks: 'semi-sync', nowMs: 1_000 });
    expect(replies(stored(state, 2))).toEqual([]);
  });

  it('keeps falling back until the controller commits the semi-sync set, even if followers have caught up', () => {
    const state = leader({}, { semiSyncOnTimeout: 'degrade' });
    produce(state, { acks: 'semi-sync' });
    stored(state, 1);
    fireTimer(state, 1_000);
    report(state, 2, 1);
    expect(isFallingBack(state)).toBe(true);
  });
});
