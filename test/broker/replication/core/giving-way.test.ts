/** Node 1 leads, and the streams of its followers end (rule B3.20). */
import { expect, test } from 'vitest';
import type { PartitionSettings } from '../../../../broker/replication/core/metadata.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import {
  answerProposal,
  close,
  committed,
  leader,
  metadata,
  nodes,
  only,
  open,
  produce,
  replies,
  report,
  stored,
  take,
  tick,
} from './builders.ts';

/** Everybody has the first record; the second waits at `all`. */
function waiting(settings: Partial<PartitionSettings> = {}): PartitionState {
  const state = leader({ semiSyncMembers: nodes(1, 2, 3) }, settings);
  produce(state);
  produce(state);
  stored(state, 2);
  for (const follower of [2, 3]) report(state, follower, 1);
  return state;
}

/** To whom the lead is offered once the followers have lagged for too long. */
function offerAfterCut(state: PartitionState): number | undefined {
  for (const follower of [2, 3]) close(state, follower);
  const [shrink] = only(tick(state, 5_001), 'propose');
  expect(shrink?.proposal.isr).toMatchObject([{ nodeId: 1 }]);
  return shrink?.proposal.offeredTo;
}

/** Its answer to the round, and the one to a controller that asks again. */
function answeredEnds(state: PartitionState): number[] {
  const round = { leaderEpoch: leaderEpoch(2) };
  const effects = [
    ...take(state, committed(3, { ...round, leader: undefined, isr: [] })),
    ...take(state, { kind: 'promise-asked', ...round }),
  ];
  return only(effects, 'answer-promise').map(({ storedEnd }) => storedEnd);
}

test('offers the lead, and does not win the round by what nobody was told of', () => {
  const state = waiting();
  expect(offerAfterCut(state)).toBe(2);
  expect(answeredEnds(state)).toEqual([1, 1]);
});

test('offers it to the one that has what was acknowledged at semi-sync, and answers for that', () => {
  const state = waiting();
  produce(state, { acks: 'semi-sync' });
  produce(state);
  stored(state, 4);
  expect(replies(report(state, 3, 3))).toEqual(['1 acked']);
  expect(offerAfterCut(state)).toBe(3);
  expect(answeredEnds(state)).toEqual([3, 3]);
});

test.each(['none', 'leader', 'semi-sync'] as const)(
  'leads on with a write at %s that needs no follower, and that none has',
  (acks) => {
    const state = waiting({ semiSyncOnTimeout: 'degrade' });
    produce(state, { acks });
    expect(offerAfterCut(state)).toBeUndefined();
    expect(answeredEnds(state)).toEqual([2, 2]);
  },
);

test('acknowledges nothing alone for as long as the round may be open', () => {
  const state = waiting();
  offerAfterCut(state);
  answerProposal(state, { kind: 'unknown' });
  open(state, 3, 2);
  const [again] = only(tick(state, 9_000, 3_999), 'propose');
  expect(again?.proposal).toMatchObject({ offeredTo: undefined });
  answerProposal(state, { kind: 'rejected', partitionEpoch: partitionEpoch(2) });
  const write = { acks: 'leader' } as const;
  const verdict = { kind: 'duplicate', baseOffset: offset(1), endOffset: offset(2) } as const;
  expect(replies([...produce(state, write), ...produce(state, { ...write, verdict })])).toEqual([
    '1 LEADER_NOT_AVAILABLE not-written',
    '1 LEADER_NOT_AVAILABLE maybe-written',
  ]);
  expect(answeredEnds(state)).toEqual([1, 1]);
});

test('leads on as before once the shrink alone is committed', () => {
  const state = waiting();
  offerAfterCut(state);
  take(state, committed(2, { isr: nodes(1) }));
  produce(state, { acks: 'leader' });
  expect(replies(stored(state, 3))).toEqual(['1 acked']);
  expect(answeredEnds(state)).toEqual([3, 3]);
});

test.each([1, 3])('leads on where the minimum is %i: the others would do no better', (minimum) => {
  expect(offerAfterCut(waiting({ minInsyncReplicas: minimum }))).toBeUndefined();
});

const oneFenced = metadata().replicas.map((one) => ({ ...one, isEligible: one.nodeId !== 3 }));

test.each<[string, (state: PartitionState) => unknown]>([
  ['one follower is only slow', (state) => open(state, 3, 2)],
  ['one follower is fenced', (state) => take(state, committed(2, { replicas: oneFenced }))],
  ['no controller answers either', (state) => take(state, { kind: 'lease', isHeld: false })],
])('leads on where %s', (_, happen) => {
  const state = waiting();
  happen(state);
  expect(offerAfterCut(state)).toBeUndefined();
});

/** The stream of a follower ends, and it opens the next one at once with so many records. */
function comeAgain(
  state: PartitionState,
  node: number,
  stream: number,
  { has = 1, hasLeft = false } = {},
): void {
  const who = { follower: nodeId(node), brokerEpoch: brokerEpoch(node) };
  take(state, { kind: 'follower-closed', ...who, stream: stream - 1, nowMs: 0, hasLeft });
  const tail = { lastEpoch: leaderEpoch(1), logEnd: offset(has) };
  const epochs = { leaderEpoch: leaderEpoch(1), partitionEpoch: partitionEpoch(1) };
  take(state, { kind: 'follower-opened', ...who, stream, ...epochs, ...tail });
}

test.each([
  ['the answers to the openings pass', true],
  ['they are lost with the batch', false],
])(
  'offers the lead where each stream opens, brings no batch and breaks, and %s',
  (_, isAnswered) => {
    const state = waiting();
    for (const stream of [2, 3]) {
      for (const follower of [2, 3]) {
        comeAgain(state, follower, stream);
        if (isAnswered) report(state, follower, 1, stream);
      }
    }
    const effects = tick(state, 5_001);
    expect(only(effects, 'propose')).toMatchObject([{ proposal: { offeredTo: 2 } }]);
    expect(only(effects, 'event')[0]?.event).toMatchObject({
      evidence: [{ storedEnd: 1 }, { storedEnd: 1 }],
    });
    expect(answeredEnds(state)).toEqual([1, 1]);
  },
);

test.each<[string, (state: PartitionState) => unknown]>([
  ['has got a batch since', (state) => report(state, 3, 2, 2)],
  ['has closed the next one itself', (state) => comeAgain(state, 3, 3, { hasLeft: true })],
  ['has lost what it had', (state) => comeAgain(state, 3, 3, { has: 0 })],
])('leads on where a follower whose stream broke %s', (_, happen) => {
  const state = waiting();
  produce(state);
  for (const follower of [2, 3]) comeAgain(state, follower, 2);
  happen(state);
  expect(only(tick(state, 5_001), 'propose')).toMatchObject([
    { proposal: { isr: [{ nodeId: 1 }], offeredTo: undefined } },
  ]);
});
