/** What a leader answers to a follower that opens its stream, and what it makes of the reports. */
import { expect, test } from 'vitest';
import type {
  FollowerOpened,
  FollowerReported,
} from '../../../../broker/replication/core/inputs.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import {
  close,
  committed,
  events,
  leader,
  nodes,
  only,
  produce,
  replica,
  report,
  take,
  tick,
} from './builders.ts';
import { follower } from './follower-builders.ts';

const ofSecond = {
  follower: nodeId(2),
  brokerEpoch: brokerEpoch(2),
  stream: 1,
  leaderEpoch: leaderEpoch(3),
};

/** It leads epoch 3 with the records 4 to 7 of epoch 2; those below are deleted. */
function leading(): PartitionState {
  const history = [{ epoch: leaderEpoch(2), startOffset: offset(4) }];
  const state = replica(8, { logStart: offset(4), history });
  take(state, committed(1, { leaderEpoch: leaderEpoch(3), isr: nodes(1, 2) }));
  take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(3) });
  return state;
}

function answerTo(state: PartitionState, over: Partial<FollowerOpened> = {}) {
  const tail = { lastEpoch: leaderEpoch(2), logEnd: offset(6) };
  return only(
    take(state, { kind: 'follower-opened', ...ofSecond, ...tail, ...over }),
    'answer-open',
  )[0]?.answer;
}

test.each([
  ['of an earlier epoch', { leaderEpoch: leaderEpoch(2) }, 'FENCED_LEADER_EPOCH'],
  ['of a later epoch', { leaderEpoch: leaderEpoch(4) }, 'UNKNOWN_LEADER_EPOCH'],
  ['that is no replica', { follower: nodeId(4) }, 'UNKNOWN_LEADER_EPOCH'],
  [
    'of an incarnation before the registered one',
    { brokerEpoch: brokerEpoch(1) },
    'STALE_BROKER_EPOCH',
  ],
])('a follower %s is refused', (_how, over, code) => {
  expect(answerTo(leading(), over)).toEqual({ kind: 'refused', code });
});

test('a replica that does not lead tells which of the two is behind', () => {
  const asked = (state: PartitionState, epoch: number) =>
    answerTo(state, { leaderEpoch: leaderEpoch(epoch) });
  expect(asked(follower(3), 2)).toMatchObject({ code: 'FENCED_LEADER_EPOCH' });
  expect(asked(follower(3), 3)).toMatchObject({ code: 'NOT_LEADER' });
  expect(asked(replica(), 0)).toMatchObject({ code: 'UNKNOWN_LEADER_EPOCH' });
});

const empty = { lastEpoch: undefined };
const base = offset(3);

test.each([
  ['agrees', {}, { kind: 'start', from: 6, epochStart: 8 }],
  ['ends below the start', { logEnd: offset(3) }, { kind: 'reset', logStart: 4 }],
  ['is empty where a batch begins', { ...empty, base, logEnd: base }, { kind: 'start', from: 3 }],
  ['is empty inside a batch', { ...empty, base }, { kind: 'reset', logStart: 3 }],
  ['has records from inside a batch on', { base }, { kind: 'start', from: 6 }],
  ['is longer', { base, logEnd: offset(9) }, { kind: 'diverged', epoch: 2, endOffset: 8 }],
  [
    'ends in a deleted epoch',
    { base, lastEpoch: leaderEpoch(1) },
    { kind: 'diverged', epoch: undefined, endOffset: 3 },
  ],
])('a log that %s is told how to go on', (_how, over, answer) => {
  expect(answerTo(leading(), over)).toMatchObject(answer);
});

test.each([
  ['below the start of the epoch', { logEnd: offset(8), storedEnd: offset(7) }],
  ['beyond its own log', { logEnd: offset(7), storedEnd: offset(8) }],
])(
  'a stored end %s moves no watermark',
  (_how, ends: Pick<FollowerReported, 'logEnd' | 'storedEnd'>) => {
    const state = leading();
    answerTo(state);
    take(state, { kind: 'follower-reported', ...ofSecond, ...ends });
    expect(state.watermark).toBe(4);
    report(state, 2, 8);
    expect(state.watermark).toBe(8);
  },
);

test('who still has what is deleted here does not join: as the next leader it would bring it back', () => {
  const state = leading();
  const ofThird = { ...ofSecond, follower: nodeId(3), brokerEpoch: brokerEpoch(3) };
  answerTo(state, ofThird);
  const proposed = (logStart: number) => {
    const ends = { logStart: offset(logStart), logEnd: offset(8), storedEnd: offset(8) };
    take(state, { kind: 'follower-reported', ...ofThird, ...ends });
    return only(tick(state, 0), 'propose');
  };
  expect(proposed(3)).toEqual([]);
  expect(proposed(4)).toHaveLength(1);
});

test('at step-down the streams that are open are closed, and it is told how many writes waited', () => {
  const state = leader();
  for (const acks of ['leader', 'semi-sync', 'all'] as const) produce(state, { acks });
  close(state, 3);
  const effects = take(state, committed(2, { leader: undefined, leaderEpoch: leaderEpoch(2) }));
  expect(only(effects, 'close-follower')).toMatchObject([{ follower: 2, stream: 1 }]);
  expect(events(effects)[0]).toMatchObject({ event: 'stepped-down', unacknowledged: 3 });
});
