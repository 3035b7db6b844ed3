/**
 * A stale or misdirected input must change nothing. Each case pairs an input that takes effect with
 * variations of it that must be ignored.
 */
import { isDeepStrictEqual } from 'node:util';
import { describe, expect, it } from 'vitest';
import type { Input } from '../../../../broker/replication/core/inputs.ts';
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
  diverged,
  follower,
  leader,
  metadata,
  nodes,
  produce,
  replica,
  report,
  started,
} from './builders.ts';

/** Extends a state factory with further steps. */
const after = (make: () => ReplicaState, more: (state: ReplicaState) => unknown) => () => {
  const state = make();
  more(state);
  return state;
};

const election = committed(9, { leader: undefined, leaderEpoch: leaderEpoch(4) });
const opening = () => follower(3, 2);
const copying = after(opening, (state) => started(state, 3));
const truncating = after(opening, (state) => diverged(state, 1, 2));
const closed = after(copying, (state) => applyInput(state, { kind: 'stream-closed', stream: 1 }));
const electing = after(copying, (state) => applyInput(state, election));
const leading = after(leader, (state) => produce(state, { count: 2 }));
const proposing = after(
  () => leader({ isr: nodes(1, 2) }),
  (state) => report(state, 3, 0),
);
const deposed = after(proposing, (state) => applyInput(state, election));

type StateFactory = () => ReplicaState;

function hasEffect(make: StateFactory, input: Input): boolean {
  const state = make();
  const before = structuredClone(state);
  const effects = applyInput(state, input);
  return effects.length > 0 || !isDeepStrictEqual(state, before);
}

/** Tests that `input` affects the given state, but not with `otherFields` or in `otherStates`. */
function describeInput<Kind extends Input>(
  makeState: StateFactory,
  input: Kind,
  otherFields: Record<string, Partial<NoInfer<Kind>>>,
  otherStates: Record<string, StateFactory> = {},
): void {
  describe(`replica state machine given a ${input.kind} input`, () => {
    it('applies the input when it is up to date', () =>
      expect(hasEffect(makeState, input)).toBe(true));
    it.each(Object.entries(otherFields))('ignores an input %s', (_how, fields) =>
      expect(hasEffect(makeState, { ...input, ...fields })).toBe(false),
    );
    it.each(Object.entries(otherStates))('ignores the input when the replica is %s', (_how, make) =>
      expect(hasEffect(make, input)).toBe(false),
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
  highWatermark: offset(3),
  logStartOffset: offset(0),
} as const;

describeInput(
  opening,
  { kind: 'open-responded', ...ofStream, response: start },
  { ...ofAnother, 'for another log end offset': { response: { ...start, from: offset(2) } } },
  { copying, closed, electing },
);

describeInput(
  copying,
  {
    kind: 'replicated',
    ...ofStream,
    baseOffset: offset(3),
    endOffset: offset(3),
    epochs: [],
    highWatermark: offset(3),
  },
  { ...ofAnother, 'with an unchanged high watermark': { highWatermark: offset(2) } },
  { opening, closed, electing },
);

describeInput(
  copying,
  { kind: 'stream-closed', stream: 1 },
  { 'of another stream': { stream: 0 } },
  { truncating, electing },
);

describeInput(
  closed,
  { kind: 'leader-reachable', node: nodeId(2) },
  { 'of another node': { node: nodeId(3) } },
  { opening, copying, truncating, electing },
);

describeInput(
  truncating,
  { kind: 'truncated', truncations: 1 },
  { 'of an earlier truncation': { truncations: 0 } },
);

describeInput(
  after(copying, (state) =>
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(2) }),
  ),
  { kind: 'verified-epoch-persisted', epoch: leaderEpoch(3) },
  {
    'that is a repeat': { epoch: leaderEpoch(2) },
    'of an earlier epoch': { epoch: leaderEpoch(1) },
  },
);

describeInput(
  copying,
  { kind: 'log-start', offset: offset(2) },
  {
    'above the high watermark': { offset: offset(3) },
    'at the current log start': { offset: offset(0) },
  },
);

describeInput(
  electing,
  { kind: 'repeat-election-report', leaderEpoch: leaderEpoch(4) },
  { 'for an unknown election': { leaderEpoch: leaderEpoch(5) } },
  { copying, 'without metadata': replica },
);

describeInput(
  after(leader, (state) => applyInput(state, committed(3))),
  { kind: 'metadata', metadata: metadata({ partitionEpoch: partitionEpoch(4), isr: nodes(1) }) },
  {
    'of an earlier partition epoch': {
      metadata: metadata({ partitionEpoch: partitionEpoch(2), isr: nodes(1) }),
    },
  },
);

const ofSecond = { follower: nodeId(2), brokerEpoch: brokerEpoch(2), stream: 1 };
const ofOthers = {
  'of another stream': { stream: 2 },
  'of another incarnation': { brokerEpoch: brokerEpoch(7) },
  'from an unassigned node': { follower: nodeId(4) },
};
const inEpoch = { ...ofSecond, leaderEpoch: leaderEpoch(1) };

describeInput(
  leading,
  {
    kind: 'follower-reported',
    ...inEpoch,
    logEndOffset: offset(2),
    storedEnd: offset(2),
    logStartOffset: offset(0),
  },
  { ...ofOthers, 'of another epoch': { leaderEpoch: leaderEpoch(0) } },
  {
    deposed,
    'without that stream': after(leading, (state) => close(state, 2)),
    'waiting for that follower to truncate': after(
      () => leader({}, {}, []),
      (state) => {
        produce(state, { count: 2 });
        applyInput(state, {
          kind: 'follower-opened',
          ...inEpoch,
          lastEpoch: leaderEpoch(0),
          logEndOffset: offset(2),
          partitionEpoch: partitionEpoch(1),
        });
      },
    ),
  },
);

describeInput(leading, { kind: 'follower-closed', ...ofSecond, nowMs: 0 }, ofOthers, { deposed });

const restarted = {
  ...inEpoch,
  brokerEpoch: brokerEpoch(7),
  lastEpoch: undefined,
  logEndOffset: offset(0),
};

describeInput(
  after(leader, (state) =>
    applyInput(state, {
      kind: 'follower-opened',
      ...restarted,
      stream: 2,
      partitionEpoch: partitionEpoch(1),
    }),
  ),
  { kind: 'follower-opened', ...restarted, stream: 3, partitionEpoch: partitionEpoch(1) },
  {
    'that is a repeat': { stream: 2 },
    'of an earlier stream': { stream: 1 },
    'of an earlier incarnation than the current stream': { brokerEpoch: brokerEpoch(6) },
  },
);

const accepted = {
  kind: 'accepted',
  partitionEpoch: partitionEpoch(2),
  isr: nodes(1, 2, 3),
  semiSyncMembers: [],
  semiSyncReplicas: 2,
} as const;

describeInput(
  proposing,
  { kind: 'proposal-resolved', leaderEpoch: leaderEpoch(1), proposal: 1, response: accepted },
  {
    'of another proposal': { proposal: 2 },
    'of another epoch': { leaderEpoch: leaderEpoch(0) },
    'with an already known partition epoch': {
      response: { ...accepted, partitionEpoch: partitionEpoch(1) },
    },
  },
  { deposed },
);

describeInput(
  leading,
  { kind: 'transfer', successor: nodeId(2), deadlineMs: 100 },
  { 'to the leader itself': { successor: nodeId(1) } },
  { copying, deposed },
);
