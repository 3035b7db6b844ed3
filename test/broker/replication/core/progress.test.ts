import { describe, expect, it } from 'vitest';
import type {
  FollowerOpened,
  FollowerReported,
} from '../../../../broker/replication/core/inputs.ts';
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
  events,
  fireTimer,
  follower,
  leader,
  metadata,
  nodes,
  open,
  produce,
  replica,
  report,
  stored,
} from './builders.ts';

describe('leader handling follower streams', () => {
  const ofSecond = {
    follower: nodeId(2),
    brokerEpoch: brokerEpoch(2),
    stream: 1,
    leaderEpoch: leaderEpoch(3),
  };

  /** Leads epoch 3 with records 4 to 7 of epoch 2. Earlier records are deleted. */
  function leading(): ReplicaState {
    const history = [{ epoch: leaderEpoch(2), startOffset: offset(4) }];
    const state = replica(8, { logStartOffset: offset(4), epochs: history });
    applyInput(state, committed(1, { leaderEpoch: leaderEpoch(3), isr: nodes(1, 2) }));
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(3) });
    return state;
  }

  function responseTo(state: ReplicaState, overrides: Partial<FollowerOpened> = {}) {
    const tail = { lastEpoch: leaderEpoch(2), logEndOffset: offset(6) };
    return effectsOfKind(
      applyInput(state, {
        kind: 'follower-opened',
        partitionEpoch: partitionEpoch(1),
        ...ofSecond,
        ...tail,
        ...overrides,
      }),
      'open-response',
    )[0]?.response;
  }

  it.each([
    ['of an earlier epoch', { leaderEpoch: leaderEpoch(2) }, 'FENCED_LEADER_EPOCH'],
    ['of a later epoch', { leaderEpoch: leaderEpoch(4) }, 'UNKNOWN_LEADER_EPOCH'],
    ['that is not assigned', { follower: nodeId(4) }, 'UNKNOWN_LEADER_EPOCH'],
    [
      'of an incarnation before the registered one',
      { brokerEpoch: brokerEpoch(1) },
      'STALE_BROKER_EPOCH',
    ],
  ])('rejects a follower %s', (_how, overrides, code) => {
    expect(responseTo(leading(), overrides)).toEqual({ kind: 'rejected', code });
  });

  it('returns an error code that shows whose epoch is stale when this broker is not the leader', () => {
    const openIn = (state: ReplicaState, epoch: number) =>
      responseTo(state, { leaderEpoch: leaderEpoch(epoch) });
    expect(openIn(follower(3), 2)).toMatchObject({ code: 'FENCED_LEADER_EPOCH' });
    expect(openIn(follower(3), 3)).toMatchObject({ code: 'NOT_LEADER' });
    expect(openIn(replica(), 0)).toMatchObject({ code: 'UNKNOWN_LEADER_EPOCH' });
  });

  const empty = { lastEpoch: undefined };
  const base = offset(3);

  it.each([
    ['agrees', {}, { kind: 'start', from: 6, epochStart: 8 }],
    ['ends below the start', { logEndOffset: offset(3) }, { kind: 'reset', logStartOffset: 4 }],
    [
      'is empty where a batch begins',
      { ...empty, base, logEndOffset: base },
      { kind: 'start', from: 3 },
    ],
    ['is empty inside a batch', { ...empty, base }, { kind: 'reset', logStartOffset: 3 }],
    ['has records from inside a batch on', { base }, { kind: 'start', from: 6 }],
    ['is longer', { base, logEndOffset: offset(9) }, { kind: 'diverged', epoch: 2, endOffset: 8 }],
    [
      'ends in a deleted epoch',
      { base, lastEpoch: leaderEpoch(1) },
      { kind: 'diverged', epoch: undefined, endOffset: 3 },
    ],
  ])(
    'decides whether a follower continues, resets or truncates when its log %s',
    (_how, overrides, response) => {
      expect(responseTo(leading(), overrides)).toMatchObject(response);
    },
  );

  it.each([
    ['below the start of the epoch', { logEndOffset: offset(8), storedEnd: offset(7) }],
    ['beyond its own log', { logEndOffset: offset(7), storedEnd: offset(8) }],
  ])(
    'ignores a reported stored end offset %s',
    (_how, ends: Pick<FollowerReported, 'logEndOffset' | 'storedEnd'>) => {
      const state = leading();
      responseTo(state);
      applyInput(state, {
        kind: 'follower-reported',
        ...ofSecond,
        ...ends,
        logStartOffset: offset(0),
      });
      expect(state.highWatermark).toBe(4);
      report(state, 2, 8);
      expect(state.highWatermark).toBe(8);
    },
  );

  it('keeps a follower out of the ISR while it still has deleted records', () => {
    const state = leading();
    const ofThird = { ...ofSecond, follower: nodeId(3), brokerEpoch: brokerEpoch(3) };
    responseTo(state, ofThird);
    const proposed = (logStartOffset: number) => {
      const ends = {
        logStartOffset: offset(logStartOffset),
        logEndOffset: offset(8),
        storedEnd: offset(8),
      };
      applyInput(state, { kind: 'follower-reported', ...ofThird, ...ends });
      return effectsOfKind(fireTimer(state, 0), 'propose');
    };
    expect(proposed(3)).toEqual([]);
    expect(proposed(4)).toHaveLength(1);
  });

  it('closes open streams on step-down and reports the number of pending writes', () => {
    const state = leader();
    for (const acks of ['leader', 'semi-sync', 'all'] as const) produce(state, { acks });
    close(state, 3);
    const effects = applyInput(
      state,
      committed(2, { leader: undefined, leaderEpoch: leaderEpoch(2) }),
    );
    expect(effectsOfKind(effects, 'close-follower')).toMatchObject([{ follower: 2, stream: 1 }]);
    expect(events(effects)[0]).toMatchObject({ event: 'stepped-down', unacknowledged: 3 });
  });
});

describe('leader tracking reassigned replicas', () => {
  /** Node 1 leads, and all three have stored its one record. */
  function storedByAll(): ReturnType<typeof leader> {
    const state = leader();
    produce(state);
    stored(state, 1);
    report(state, 2, 1);
    report(state, 3, 1);
    return state;
  }

  it('discards the progress of a replica that is removed and added again', () => {
    const isr = nodes(1, 2);
    const others = metadata().replicas.filter((replica) => replica.nodeId !== nodeId(3));
    const gone = metadata({ isr, replicas: others, partitionEpoch: partitionEpoch(2) });
    const back = metadata({ isr, partitionEpoch: partitionEpoch(3) });
    const state = storedByAll();

    const [rejected] = effectsOfKind(
      applyInput(state, { kind: 'metadata', metadata: gone }),
      'open-response',
    );
    expect(rejected).toMatchObject({ follower: 3, stream: 1, response: { kind: 'rejected' } });
    expect(
      effectsOfKind(applyInput(state, { kind: 'metadata', metadata: back }), 'propose'),
    ).toEqual([]);

    open(state, 3, 2);
    const [joins] = effectsOfKind(report(state, 3, 1, 2), 'propose');
    expect(joins?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2, 3]);
  });

  it('discards the progress of a replica outside the ISR when partition epochs were skipped', () => {
    const isr = nodes(1, 2);
    const back = metadata({ isr, partitionEpoch: partitionEpoch(3) });
    const state = storedByAll();

    const effects = applyInput(state, { kind: 'metadata', metadata: back });
    const rejected = effectsOfKind(effects, 'open-response').map(({ follower, response }) => [
      follower,
      response.kind,
    ]);
    expect(rejected).toEqual([[3, 'rejected']]);
    expect(effectsOfKind(effects, 'propose')).toEqual([]);
    expect(effectsOfKind(report(state, 3, 1), 'propose')).toEqual([]);

    open(state, 3, 2);
    const [joins] = effectsOfKind(report(state, 3, 1, 2), 'propose');
    expect(joins?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2, 3]);
  });

  it('keeps the stream of a replica that merely leaves the ISR', () => {
    const state = leader();
    const out = metadata({ isr: nodes(1, 2), partitionEpoch: partitionEpoch(2) });
    expect(
      effectsOfKind(applyInput(state, { kind: 'metadata', metadata: out }), 'open-response'),
    ).toEqual([]);
  });

  it('rejects a re-added replica until it has applied its own removal', () => {
    const isr = nodes(1, 2);
    const others = metadata().replicas.filter((replica) => replica.nodeId !== nodeId(3));
    const state = storedByAll();
    for (const fields of [
      { isr, partitionEpoch: partitionEpoch(2) },
      { isr, partitionEpoch: partitionEpoch(3), replicas: others },
      { isr, partitionEpoch: partitionEpoch(4) },
    ])
      applyInput(state, { kind: 'metadata', metadata: metadata(fields) });
    const responseTo = (follower: number, stream: number, appliedEpoch: number) =>
      effectsOfKind(open(state, follower, stream, partitionEpoch(appliedEpoch)), 'open-response')[0]
        ?.response.kind;

    expect(responseTo(3, 2, 2)).toBe('rejected');
    expect(responseTo(3, 3, 4)).toBe('start');
    // An ISR member cannot have been removed.
    expect(responseTo(2, 2, 1)).toBe('start');
  });
});
