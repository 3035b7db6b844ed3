/** What a leader asks of the controller, and when it asks again. */
import { expect, test } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  answerProposal,
  close,
  committed,
  events,
  leader,
  metadata,
  nodes,
  only,
  open,
  produce,
  report,
  stored,
  take,
  tick,
} from './builders.ts';

const proposals = (effects: Effect[]) => only(effects, 'propose').map(({ proposal }) => proposal);
const rejected = (change: number) =>
  ({ kind: 'rejected', partitionEpoch: partitionEpoch(change) }) as const;

/** Node 3 is proposed to join. */
function expanding(): PartitionState {
  const state = leader({ isr: nodes(1, 2) });
  report(state, 2, 0);
  report(state, 3, 0);
  return state;
}

/** Node 2 has both records that there are; node 3 has had one for as long as it may. */
function lagging(): PartitionState {
  const state = leader();
  produce(state, { acks: 'none' });
  report(state, 3, 1);
  tick(state, 0);
  produce(state, { acks: 'none' });
  stored(state, 2);
  report(state, 2, 2);
  expect(proposals(tick(state, 5_000))).toEqual([]);
  return state;
}

test.each([
  ['lost', { kind: 'unknown' } as const],
  ['refused', rejected(1)],
])('a proposal that was %s is made again after a pause, and not at each tick', (_how, answer) => {
  const state = expanding();
  answerProposal(state, answer);
  expect(proposals(tick(state, 99))).toEqual([]);
  expect(proposals(tick(state, 100, 1))).toMatchObject([{ proposal: 2, semiSync: 'keep' }]);
});

test('so is one to remove a member', () => {
  const state = lagging();
  tick(state, 5_001, 1);
  answerProposal(state, rejected(1));
  expect(proposals(tick(state, 5_100, 99))).toEqual([]);
  expect(proposals(tick(state, 5_101, 1))).toHaveLength(1);
});

test('one that is never answered does not grow by being repeated', () => {
  const state = lagging();
  for (let second = 6; second < 10; second++) {
    expect(proposals(tick(state, 1_000 * second, 1_000))).toHaveLength(1);
    answerProposal(state, { kind: 'unknown' });
  }
  expect(state.role).toMatchObject({ pending: { removed: [3], maximalIsr: [1, 2, 3] } });
});

test('refused by a controller that is ahead, the one proposed is waited for until the metadata has come', () => {
  const state = expanding();
  answerProposal(state, rejected(2));
  produce(state);
  stored(state, 1);
  report(state, 2, 1);
  expect([proposals(tick(state, 200)), state.watermark]).toEqual([[], 0]);
  close(state, 3);
  take(state, committed(2, { isr: nodes(1, 2) }));
  expect(state.watermark).toBe(1);
});

test('a removal is told with what the member had stored, and for how long it has lagged', () => {
  expect(events(tick(lagging(), 5_001, 1))).toEqual([
    {
      event: 'isr-shrink-proposed',
      removed: [3],
      logEnd: 2,
      evidence: [{ storedEnd: 1, lagMs: 5_001 }],
    },
  ]);
});

test('a member without a stream is named with its registered incarnation, the leader with its own', () => {
  const registered = metadata().replicas.map((one) => ({
    ...one,
    brokerEpoch: brokerEpoch(10 + one.nodeId),
  }));
  const state = leader({ replicas: registered }, {}, []);
  const [opening] = proposals(produce(state, { acks: 'semi-sync' }));
  expect(opening?.isr.map((member) => member.brokerEpoch)).toEqual([1, 12, 13]);
});

test('opening a stream anew does not wipe out a lag', () => {
  const state = lagging();
  open(state, 3, 2);
  report(state, 3, 1, 2);
  expect(proposals(tick(state, 5_001, 1))).toHaveLength(1);
});

test('a member that is always a little behind stays: it lags by the age of what it has reached', () => {
  const state = leader();
  for (let second = 1; second <= 20; second++) {
    produce(state, { acks: 'none' });
    report(state, 2, second);
    report(state, 3, second - 1);
    expect(proposals(tick(state, second * 1_000, 1_000))).toEqual([]);
  }
});

/** A record every 100 ms for a minute, which node 3 stores so much later. The lag for which it is removed. */
function removedWith(lateMs: number): number | undefined {
  const state = leader();
  for (let written = 1; written <= 600; written++) {
    produce(state, { acks: 'none' });
    report(state, 2, written);
    report(state, 3, Math.max(0, written - lateMs / 100));
    const [event] = events(tick(state, written * 100, 100));
    if (event?.event === 'isr-shrink-proposed') return event.evidence[0]?.lagMs;
  }
  return undefined;
}

test.each([
  [2_600, undefined],
  [4_300, undefined],
  [5_100, 5_100],
])('one that is always %i ms behind is not taken to lag by twice that', (lateMs, lagMs) => {
  expect(removedWith(lateMs)).toBe(lagMs);
});

test('what is noted for one that has stopped does not grow with the writes', () => {
  const state = leader({ isr: nodes(1, 2) });
  const sizes = Array.from({ length: 100 }, (_, second) => {
    produce(state, { acks: 'none' });
    tick(state, second * 1_000, 1_000);
    return state.role.kind === 'leader' && state.role.followers.get(nodeId(3))?.marks.length;
  });
  expect([sizes[20], sizes[99]]).toEqual([8, 8]);
});

test('one that had everything begins to lag with the next write, however long nothing was written', () => {
  const state = leader();
  for (const member of [2, 3]) report(state, member, 0);
  tick(state, 1_000);
  tick(state, 9_000, 8_000);
  produce(state, { acks: 'none' });
  expect(proposals(tick(state, 14_000, 5_000))).toEqual([]);
  expect(proposals(tick(state, 14_001, 1))).toMatchObject([{ isr: [{ nodeId: 1 }] }]);
});

test('a change of the partition that leaves its sets as they were is not told as one of them', () => {
  const state = leader();
  expect(events(take(state, committed(2)))).toEqual([]);
  expect(events(take(state, committed(3, { isr: nodes(1, 2) })))).toMatchObject([
    { event: 'isr-changed', isr: [1, 2] },
  ]);
});
