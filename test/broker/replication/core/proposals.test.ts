import { describe, expect, it } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import { proposalReason } from '../../../../broker/replication/core/proposals.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  applyInput,
  close,
  committed,
  effectsOfKind,
  events,
  fireTimer,
  leader,
  metadata,
  nodes,
  open,
  produce,
  report,
  respondToProposal,
  stored,
} from './builders.ts';

const proposals = (effects: Effect[]) =>
  effectsOfKind(effects, 'propose').map(({ proposal }) => proposal);
const rejected = (change: number) =>
  ({ kind: 'rejected', partitionEpoch: partitionEpoch(change) }) as const;

/** Node 3 is proposed to join. */
function expanding(): ReplicaState {
  const state = leader({ isr: nodes(1, 2) });
  report(state, 2, 0);
  report(state, 3, 0);
  return state;
}

/** Node 2 has both records. Node 3 has lacked one for exactly the lag limit. */
function lagging(): ReplicaState {
  const state = leader();
  produce(state, { acks: 'none' });
  report(state, 3, 1);
  fireTimer(state, 0);
  produce(state, { acks: 'none' });
  stored(state, 2);
  report(state, 2, 2);
  expect(proposals(fireTimer(state, 5_000))).toEqual([]);
  return state;
}

/**
 * Writes every 100 ms for a minute with node 3 `lateMs` behind. Returns its lag if it is removed.
 */
function removedWith(lateMs: number): number | undefined {
  const state = leader();
  for (let written = 1; written <= 600; written++) {
    produce(state, { acks: 'none' });
    report(state, 2, written);
    report(state, 3, Math.max(0, written - lateMs / 100));
    const [event] = events(fireTimer(state, written * 100, 100));
    if (event?.event === 'isr-shrink-proposed') return event.details[0]?.lagMs;
  }
  return undefined;
}

describe('leader requesting ISR changes', () => {
  it.each([
    ['lost', { kind: 'unknown' } as const],
    ['rejected', rejected(1)],
  ])('retries a %s expansion after a delay, not each time the timer fires', (_how, response) => {
    const state = expanding();
    respondToProposal(state, response);
    expect(proposals(fireTimer(state, 99))).toEqual([]);
    expect(proposals(fireTimer(state, 100, 1))).toMatchObject([{ proposal: 2, semiSync: 'keep' }]);
  });

  it('retries a rejected shrink after a delay', () => {
    const state = lagging();
    fireTimer(state, 5_001, 1);
    respondToProposal(state, rejected(1));
    expect(proposals(fireTimer(state, 5_100, 99))).toEqual([]);
    expect(proposals(fireTimer(state, 5_101, 1))).toHaveLength(1);
  });

  it('does not accumulate state when a proposal is retried repeatedly', () => {
    const state = lagging();
    for (let second = 6; second < 10; second++) {
      expect(proposals(fireTimer(state, 1_000 * second, 1_000))).toHaveLength(1);
      respondToProposal(state, { kind: 'unknown' });
    }
    expect(state.role).toMatchObject({ pending: { removed: [3], maximalIsr: [1, 2, 3] } });
  });

  it('keeps waiting for the proposed member after a rejection with a newer partition epoch', () => {
    const state = expanding();
    respondToProposal(state, rejected(2));
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    expect([proposals(fireTimer(state, 200)), state.highWatermark]).toEqual([[], 0]);
    close(state, 3);
    applyInput(state, committed(2, { isr: nodes(1, 2) }));
    expect(state.highWatermark).toBe(1);
  });

  it('emits a shrink event with the stored end offset and lag of the removed member', () => {
    expect(events(fireTimer(lagging(), 5_001, 1))).toEqual([
      {
        event: 'isr-shrink-proposed',
        removed: [3],
        logEnd: 2,
        details: [{ storedEnd: 1, lagMs: 5_001 }],
      },
    ]);
  });

  it('uses the registered broker epoch for a member without a stream, and its own for the leader', () => {
    const registered = metadata().replicas.map((item) => ({
      ...item,
      brokerEpoch: brokerEpoch(10 + item.nodeId),
    }));
    const state = leader({ replicas: registered }, {}, []);
    const [opening] = proposals(produce(state, { acks: 'semi-sync' }));
    expect(opening?.isr.map((member) => member.brokerEpoch)).toEqual([1, 12, 13]);
  });

  it('does not reset the lag of a follower that reopens its stream', () => {
    const state = lagging();
    open(state, 3, 2);
    report(state, 3, 1, 2);
    expect(proposals(fireTimer(state, 5_001, 1))).toHaveLength(1);
  });

  it('keeps a follower in the ISR that is always one write behind', () => {
    const state = leader();
    for (let second = 1; second <= 20; second++) {
      produce(state, { acks: 'none' });
      report(state, 2, second);
      report(state, 3, second - 1);
      expect(proposals(fireTimer(state, second * 1_000, 1_000))).toEqual([]);
    }
  });

  it.each([
    [2_600, undefined],
    [4_300, undefined],
    [5_100, 5_100],
  ])('does not overstate the lag of a member that is always %i ms behind', (lateMs, lagMs) => {
    expect(removedWith(lateMs)).toBe(lagMs);
  });

  it('keeps a bounded number of lag samples for a stalled follower', () => {
    const state = leader({ isr: nodes(1, 2) });
    const sizes = Array.from({ length: 100 }, (_, second) => {
      produce(state, { acks: 'none' });
      fireTimer(state, second * 1_000, 1_000);
      return state.role.kind === 'leader' && state.role.followers.get(nodeId(3))?.samples.length;
    });
    expect([sizes[20], sizes[99]]).toEqual([8, 8]);
  });

  it('does not count idle time as lag for a caught-up member', () => {
    const state = leader();
    for (const member of [2, 3]) report(state, member, 0);
    fireTimer(state, 1_000);
    fireTimer(state, 9_000, 8_000);
    produce(state, { acks: 'none' });
    expect(proposals(fireTimer(state, 14_000, 5_000))).toEqual([]);
    expect(proposals(fireTimer(state, 14_001, 1))).toMatchObject([{ isr: [{ nodeId: 1 }] }]);
  });

  it('emits isr-changed only if the sets have changed', () => {
    const state = leader();
    expect(events(applyInput(state, committed(2)))).toEqual([]);
    expect(events(applyInput(state, committed(3, { isr: nodes(1, 2) })))).toMatchObject([
      { event: 'isr-changed', isr: [1, 2] },
    ]);
  });
});

describe('reason given for an ISR change', () => {
  it('names a lagging follower, with its lag in time and records as details', () => {
    const state = leader();
    report(state, 2, 0);
    report(state, 3, 0);
    fireTimer(state, 0, 0);
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    fireTimer(state, 4_000, 4_000);
    const [proposed] = effectsOfKind(fireTimer(state, 6_000, 2_000), 'propose');
    if (proposed === undefined) throw new Error('nothing was proposed');
    const { reason, details } = proposalReason(state, proposed.proposal);
    expect(reason).toBe('node 3 has fallen behind');
    expect(Object.fromEntries(details)).toEqual({
      'behindMs.3': '6000',
      'behindRecords.3': '1',
    });
  });

  it('sorts several followers, and omits the record lag of one that never reported', () => {
    const state = leader({ isr: nodes(3, 2, 1) });
    produce(state, { count: 5 });
    report(state, 2, 2);
    const [proposed] = effectsOfKind(fireTimer(state, 6_000), 'propose');
    if (proposed === undefined) throw new Error('nothing was proposed');
    const { reason, details } = proposalReason(state, proposed.proposal);
    expect(reason).toBe('nodes 2 and 3 have fallen behind');
    expect([2, 3].map((node) => details.get(`behindRecords.${node}`))).toEqual(['3', undefined]);
  });

  it('names a follower that has caught up', () => {
    const state = leader({ isr: nodes(1, 2) });
    const [proposed] = effectsOfKind(report(state, 3, 0), 'propose');
    if (proposed === undefined) throw new Error('nothing was proposed');
    expect(proposalReason(state, proposed.proposal).reason).toBe('node 3 has caught up');
  });
});
