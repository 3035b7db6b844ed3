import { describe, expect, it } from 'vitest';
import {
  electionGraceMs,
  slowSuccessorMs,
} from '../../../../broker/replication/core/leadership-transfer.ts';
import type { PartitionSettings } from '../../../../broker/replication/core/metadata.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import {
  applyInput,
  close,
  committed,
  effectsOfKind,
  fireTimer,
  leader,
  metadata,
  nodes,
  open,
  produce,
  replies,
  report,
  respondToProposal,
  stored,
} from './builders.ts';

describe('planned leadership transfer', () => {
  /** Starts a transfer to node 2, which lacks one record. */
  function startTransfer(isr = nodes(1, 2, 3)) {
    const state = leader({ isr });
    produce(state, { acks: 'none' });
    stored(state, 1);
    applyInput(state, { kind: 'transfer', successor: nodeId(2), deadlineMs: 500 });
    return state;
  }

  const held = ['1 LEADER_NOT_AVAILABLE not-written'];

  it('notifies the controller once when the target has stored the whole log', () => {
    const state = startTransfer();
    expect(effectsOfKind(report(state, 2, 0), 'transfer-ready')).toEqual([]);
    expect(effectsOfKind(report(state, 2, 1), 'transfer-ready')).toMatchObject([{ successor: 2 }]);
    expect(effectsOfKind(report(state, 3, 1), 'transfer-ready')).toEqual([]);
  });

  it('notifies the controller again that the target has caught up when the partition epoch changes', () => {
    const state = startTransfer();
    report(state, 2, 1);
    expect(effectsOfKind(applyInput(state, committed(1)), 'transfer-ready')).toEqual([]);
    const shrunk = committed(2, { isr: nodes(1, 2) });
    expect(effectsOfKind(applyInput(state, shrunk), 'transfer-ready')).toMatchObject([
      { successor: 2 },
    ]);
  });

  it('never reports a successor outside the ISR as ready', () => {
    expect(effectsOfKind(report(startTransfer(nodes(1, 3)), 2, 1), 'transfer-ready')).toEqual([]);
  });

  it('rejects appends until the deadline', () => {
    const state = startTransfer();
    fireTimer(state, 499);
    expect(replies(produce(state))).toEqual(held);
    fireTimer(state, 500, 1);
    expect(effectsOfKind(produce(state), 'append')).toHaveLength(1);
  });

  it('keeps the deadline if the successor caught up quickly', () => {
    const state = startTransfer();
    fireTimer(state, slowSuccessorMs - 1);
    report(state, 2, 1);
    fireTimer(state, 500, 1);
    expect(effectsOfKind(produce(state, { acks: 'all' }), 'append')).toHaveLength(1);
  });

  it('extends the deadline if the successor was slow to catch up', () => {
    const state = startTransfer();
    fireTimer(state, slowSuccessorMs);
    report(state, 2, 1);
    fireTimer(state, 499 + electionGraceMs);
    expect(replies(produce(state, { acks: 'all' }))).toEqual(held);
  });

  it('accepts appends again once cancelled', () => {
    const state = startTransfer();
    applyInput(state, { kind: 'transfer-cancelled' });
    expect(effectsOfKind(produce(state), 'append')).toHaveLength(1);
  });

  it('rejects acks=leader writes once the target may have taken over', () => {
    const state = startTransfer();
    report(state, 2, 1);
    fireTimer(state, 500);
    expect(replies(produce(state, { acks: 'leader' }))).toEqual(held);
    expect(effectsOfKind(produce(state, { acks: 'all' }), 'append')).toHaveLength(1);
    applyInput(state, { kind: 'transfer-cancelled' });
    expect(effectsOfKind(produce(state, { acks: 'leader' }), 'append')).toHaveLength(1);
  });
});

describe('a leader that its followers cannot reach', () => {
  /** All replicas have the first record. The second is waiting for acks=all. */
  function waiting(settings: Partial<PartitionSettings> = {}): ReplicaState {
    const state = leader({ semiSyncMembers: nodes(1, 2, 3) }, settings);
    produce(state);
    produce(state);
    stored(state, 2);
    for (const follower of [2, 3]) report(state, follower, 1);
    return state;
  }

  /**
   * Disconnects both followers for the lag time and returns the node that is offered leadership.
   */
  function disconnectFollowers(state: ReplicaState): number | undefined {
    for (const follower of [2, 3]) close(state, follower);
    const [shrink] = effectsOfKind(fireTimer(state, 5_001), 'propose');
    expect(shrink?.proposal.isr).toMatchObject([{ nodeId: 1 }]);
    return shrink?.proposal.offeredTo;
  }

  /** The stored ends in the leader's first and repeated election reports. */
  function reportedEnds(state: ReplicaState): number[] {
    const election = { leaderEpoch: leaderEpoch(2) };
    const effects = [
      ...applyInput(state, committed(3, { ...election, leader: undefined, isr: [] })),
      ...applyInput(state, { kind: 'repeat-election-report', ...election }),
    ];
    return effectsOfKind(effects, 'election-report').map(({ storedEnd }) => storedEnd);
  }

  it('offers to step down, reporting a log end that excludes unacknowledged records', () => {
    const state = waiting();
    expect(disconnectFollowers(state)).toBe(2);
    expect(reportedEnds(state)).toEqual([1, 1]);
  });

  it('offers leadership to the follower that has the acknowledged semi-sync records', () => {
    const state = waiting();
    produce(state, { acks: 'semi-sync' });
    produce(state);
    stored(state, 4);
    expect(replies(report(state, 3, 3))).toEqual(['1 acked']);
    expect(disconnectFollowers(state)).toBe(3);
    expect(reportedEnds(state)).toEqual([3, 3]);
  });

  it.each(['none', 'leader', 'semi-sync'] as const)(
    'does not step down with an unreplicated acks=%s write that it may acknowledge alone',
    (acks) => {
      const state = waiting({ semiSyncOnTimeout: 'degrade' });
      produce(state, { acks });
      expect(disconnectFollowers(state)).toBeUndefined();
      expect(reportedEnds(state)).toEqual([2, 2]);
    },
  );

  it('rejects acks=leader writes after offering to step down', () => {
    const state = waiting();
    disconnectFollowers(state);
    respondToProposal(state, { kind: 'unknown' });
    open(state, 3, 2);
    const [again] = effectsOfKind(fireTimer(state, 9_000, 3_999), 'propose');
    expect(again?.proposal).toMatchObject({ offeredTo: undefined });
    respondToProposal(state, { kind: 'rejected', partitionEpoch: partitionEpoch(2) });
    const write = { acks: 'leader' } as const;
    const verdict = { kind: 'duplicate', baseOffset: offset(1), endOffset: offset(2) } as const;
    expect(replies([...produce(state, write), ...produce(state, { ...write, verdict })])).toEqual([
      '1 LEADER_NOT_AVAILABLE not-written',
      '1 LEADER_NOT_AVAILABLE maybe-written',
    ]);
    expect(reportedEnds(state)).toEqual([1, 1]);
  });

  it('resumes normally if the controller commits only the ISR shrink', () => {
    const state = waiting();
    disconnectFollowers(state);
    applyInput(state, committed(2, { isr: nodes(1) }));
    produce(state, { acks: 'leader' });
    expect(replies(stored(state, 3))).toEqual(['1 acked']);
    expect(reportedEnds(state)).toEqual([3, 3]);
  });

  it.each([1, 3])(
    'does not step down with min ISR %i, where another leader would do no better',
    (minIsr) => {
      expect(disconnectFollowers(waiting({ minInsyncReplicas: minIsr }))).toBeUndefined();
    },
  );

  const oneFenced = metadata().replicas.map((item) => ({ ...item, isEligible: item.nodeId !== 3 }));

  it.each<[string, (state: ReplicaState) => unknown]>([
    ['one follower is only slow', (state) => open(state, 3, 2)],
    ['one follower is fenced', (state) => applyInput(state, committed(2, { replicas: oneFenced }))],
    ['the lease is lost too', (state) => applyInput(state, { kind: 'lease', isHeld: false })],
  ])('does not step down if %s', (_, arrange) => {
    const state = waiting();
    arrange(state);
    expect(disconnectFollowers(state)).toBeUndefined();
  });

  /** Closes a follower's stream and immediately reopens it with `has` records. */
  function reconnect(
    state: ReplicaState,
    node: number,
    stream: number,
    { has = 1, hasLeft = false } = {},
  ): void {
    const identity = { follower: nodeId(node), brokerEpoch: brokerEpoch(node) };
    applyInput(state, {
      kind: 'follower-closed',
      ...identity,
      stream: stream - 1,
      nowMs: 0,
      hasLeft,
    });
    const tail = { lastEpoch: leaderEpoch(1), logEndOffset: offset(has) };
    const epochs = { leaderEpoch: leaderEpoch(1), partitionEpoch: partitionEpoch(1) };
    applyInput(state, { kind: 'follower-opened', ...identity, stream, ...epochs, ...tail });
  }

  it.each([
    ['the open responses arrive', true],
    ['the open responses are lost too', false],
  ])(
    'offers to step down if replication streams keep breaking before any batch arrives and %s',
    (_, getsResponse) => {
      const state = waiting();
      for (const stream of [2, 3]) {
        for (const follower of [2, 3]) {
          reconnect(state, follower, stream);
          if (getsResponse) report(state, follower, 1, stream);
        }
      }
      const effects = fireTimer(state, 5_001);
      expect(effectsOfKind(effects, 'propose')).toMatchObject([{ proposal: { offeredTo: 2 } }]);
      expect(effectsOfKind(effects, 'event')[0]?.event).toMatchObject({
        details: [{ storedEnd: 1 }, { storedEnd: 1 }],
      });
      expect(reportedEnds(state)).toEqual([1, 1]);
    },
  );

  it.each<[string, (state: ReplicaState) => unknown]>([
    ['has received a batch since', (state) => report(state, 3, 2, 2)],
    ['closed its next stream deliberately', (state) => reconnect(state, 3, 3, { hasLeft: true })],
    ['has lost its records', (state) => reconnect(state, 3, 3, { has: 0 })],
  ])('does not step down if a reconnected follower %s', (_, arrange) => {
    const state = waiting();
    produce(state);
    for (const follower of [2, 3]) reconnect(state, follower, 2);
    arrange(state);
    expect(effectsOfKind(fireTimer(state, 5_001), 'propose')).toMatchObject([
      { proposal: { isr: [{ nodeId: 1 }], offeredTo: undefined } },
    ]);
  });
});
