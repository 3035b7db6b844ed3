/**
 * Answers name what they answer, so that a late or a stray one changes nothing. Each case is an input that counts,
 * and the ways in which it may miss.
 */
import { isDeepStrictEqual } from 'node:util';
import { describe, expect, test } from 'vitest';
import type { Input } from '../../../../broker/replication/core/inputs.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import {
  close,
  committed,
  leader,
  metadata,
  nodes,
  produce,
  replica,
  report,
  take,
} from './builders.ts';
import { diverged, follower, started } from './follower-builders.ts';

/** A maker of states that have also been through `more`. */
const after = (make: () => PartitionState, more: (state: PartitionState) => unknown) => () => {
  const state = make();
  more(state);
  return state;
};

const round = committed(9, { leader: undefined, leaderEpoch: leaderEpoch(4) });
const opening = () => follower(3, 2);
const copying = after(opening, (state) => started(state, 3));
const cutting = after(opening, (state) => diverged(state, 1, 2));
const closed = after(copying, (state) => take(state, { kind: 'stream-closed', stream: 1 }));
const promised = after(copying, (state) => take(state, round));
const leading = after(leader, (state) => produce(state, { count: 2 }));
const proposing = after(
  () => leader({ isr: nodes(1, 2) }),
  (state) => report(state, 3, 0),
);
const deposed = after(proposing, (state) => take(state, round));

type Maker = () => PartitionState;

function isHeeded(make: Maker, input: Input): boolean {
  const state = make();
  const before = structuredClone(state);
  const effects = take(state, input);
  return effects.length > 0 || !isDeepStrictEqual(state, before);
}

/** `input` counts in the state of `heeding`; not with other fields, and not in other states. */
function claim<Kind extends Input>(
  heeding: Maker,
  input: Kind,
  otherFields: Record<string, Partial<NoInfer<Kind>>>,
  otherStates: Record<string, Maker> = {},
): void {
  describe(input.kind, () => {
    test('counts', () => expect(isHeeded(heeding, input)).toBe(true));
    test.each(Object.entries(otherFields))('not %s', (_how, fields) =>
      expect(isHeeded(heeding, { ...input, ...fields })).toBe(false),
    );
    test.each(Object.entries(otherStates))('not where the replica is %s', (_how, make) =>
      expect(isHeeded(make, input)).toBe(false),
    );
  });
}

const ofStream = { stream: 1, leaderEpoch: leaderEpoch(3) };
const ofAnother = {
  'of another stream': { stream: 0 },
  'of another epoch': { leaderEpoch: leaderEpoch(2) },
};
const start = {
  kind: 'start',
  from: offset(3),
  epochStart: offset(3),
  watermark: offset(3),
} as const;

claim(
  opening,
  { kind: 'stream-answered', ...ofStream, answer: start },
  { ...ofAnother, 'for another end of the log': { answer: { ...start, from: offset(2) } } },
  { copying, closed, promised },
);

claim(
  copying,
  {
    kind: 'replicated',
    ...ofStream,
    baseOffset: offset(3),
    endOffset: offset(3),
    epochs: [],
    watermark: offset(3),
  },
  { ...ofAnother, 'with a watermark that it has': { watermark: offset(2) } },
  { opening, closed, promised },
);

claim(
  copying,
  { kind: 'stream-closed', stream: 1 },
  { 'of another stream': { stream: 0 } },
  { cutting, promised },
);

claim(
  closed,
  { kind: 'leader-reachable', node: nodeId(2) },
  { 'of another node': { node: nodeId(3) } },
  { opening, copying, cutting, promised },
);

claim(cutting, { kind: 'truncated', cuts: 1 }, { 'of an earlier cut': { cuts: 0 } });

claim(
  after(copying, (state) =>
    take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(2) }),
  ),
  { kind: 'verified-epoch-persisted', epoch: leaderEpoch(3) },
  { 'a second time': { epoch: leaderEpoch(2) }, 'of an earlier epoch': { epoch: leaderEpoch(1) } },
);

claim(
  copying,
  { kind: 'log-start', offset: offset(2) },
  { 'above the watermark': { offset: offset(3) }, 'where the log starts': { offset: offset(0) } },
);

claim(
  promised,
  { kind: 'promise-asked', leaderEpoch: leaderEpoch(4) },
  { 'for a round that it has not heard of': { leaderEpoch: leaderEpoch(5) } },
  { copying, 'without metadata': replica },
);

claim(
  after(leader, (state) => take(state, committed(3))),
  { kind: 'metadata', metadata: metadata({ partitionEpoch: partitionEpoch(4), isr: nodes(1) }) },
  {
    'of an earlier change': {
      metadata: metadata({ partitionEpoch: partitionEpoch(2), isr: nodes(1) }),
    },
  },
);

const ofSecond = { follower: nodeId(2), brokerEpoch: brokerEpoch(2), stream: 1 };
const ofOthers = {
  'of another stream': { stream: 2 },
  'of another incarnation': { brokerEpoch: brokerEpoch(7) },
  'of a stranger': { follower: nodeId(4) },
};
const inEpoch = { ...ofSecond, leaderEpoch: leaderEpoch(1) };

claim(
  leading,
  { kind: 'follower-reported', ...inEpoch, logEnd: offset(2), storedEnd: offset(2) },
  { ...ofOthers, 'of another epoch': { leaderEpoch: leaderEpoch(0) } },
  {
    deposed,
    'without that stream': after(leading, (state) => close(state, 2)),
    'told of a log that differs': after(
      () => leader({}, {}, []),
      (state) => {
        produce(state, { count: 2 });
        take(state, {
          kind: 'follower-opened',
          ...inEpoch,
          lastEpoch: leaderEpoch(0),
          logEnd: offset(2),
        });
      },
    ),
  },
);

claim(leading, { kind: 'follower-closed', ...ofSecond, nowMs: 0 }, ofOthers, { deposed });

const reborn = { ...inEpoch, brokerEpoch: brokerEpoch(7), lastEpoch: undefined, logEnd: offset(0) };

claim(
  after(leader, (state) => take(state, { kind: 'follower-opened', ...reborn, stream: 2 })),
  { kind: 'follower-opened', ...reborn, stream: 3 },
  {
    'a second time': { stream: 2 },
    'of an earlier stream': { stream: 1 },
    'of an earlier incarnation than the last opening': { brokerEpoch: brokerEpoch(6) },
  },
);

const accepted = {
  kind: 'accepted',
  partitionEpoch: partitionEpoch(2),
  isr: nodes(1, 2, 3),
  semiSyncMembers: [],
  semiSyncReplicas: 2,
} as const;

claim(
  proposing,
  { kind: 'proposal-answered', leaderEpoch: leaderEpoch(1), proposal: 1, answer: accepted },
  {
    'of another proposal': { proposal: 2 },
    'of another epoch': { leaderEpoch: leaderEpoch(0) },
    'with a change that is known': { answer: { ...accepted, partitionEpoch: partitionEpoch(1) } },
  },
  { deposed },
);

claim(
  leading,
  { kind: 'hand-over', successor: nodeId(2), deadlineMs: 100 },
  { 'to the leader itself': { successor: nodeId(1) } },
  { copying, deposed },
);
