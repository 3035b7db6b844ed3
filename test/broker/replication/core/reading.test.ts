/** What a read may see of a replica. */
import { expect, test } from 'vitest';
import { decideRead, latestOffset } from '../../../../broker/replication/core/reading.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { metadata, nodes, produce, replica, report, take } from './builders.ts';
import { diverged, follower, replicated, started } from './follower-builders.ts';

const read = (at: number, token?: [epoch: number, end: number]) => ({
  offset: offset(at),
  position: undefined,
  token: token && { epoch: leaderEpoch(token[0]), offset: offset(token[1]) },
});

test('any replica serves below its watermark, and waits at it', () => {
  const state = follower(5, 4);
  expect(decideRead(state, read(1))).toEqual({ kind: 'serve', from: 1, upTo: 4 });
  expect(decideRead(state, read(4))).toEqual({ kind: 'wait', isBehind: false });
  expect(decideRead(state, read(9))).toEqual({ kind: 'wait', isBehind: true });
});

test('a replica behind the token waits; a token whose epoch ended below it is lost', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 5);
  expect(decideRead(state, read(0, [3, 6]))).toEqual({ kind: 'wait', isBehind: true });
  expect(decideRead(state, read(0, [1, 3])).kind).toBe('serve');
  expect(decideRead(state, read(0, [1, 4]))).toEqual({ kind: 'position-lost', divergedAt: 3 });
});

test('a token is lost where a record of an older epoch was committed in the place of its own', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 5);
  expect(decideRead(state, read(0, [2, 3]))).toEqual({ kind: 'position-lost', divergedAt: 2 });
});

test('a position may be told with a later epoch than that of its record, which is yet to be copied', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 5);
  const position = { epoch: leaderEpoch(4), offset: offset(2) };
  expect(decideRead(state, { ...read(2), position }).kind).toBe('serve');
});

test.each(['token', 'end'])('with epoch 0 the %s is waited for, and never lost', (as) => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 5);
  const request = (end: number) => ({ ...read(0), [as]: read(0, [0, end]).token });
  expect(decideRead(state, request(4)).kind).toBe('serve');
  expect(decideRead(state, request(6)).kind).toBe(as === 'token' ? 'wait' : 'serve');
});

test('a history above the watermark proves nothing', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 2);
  expect(decideRead(state, read(0, [1, 4]))).toEqual({ kind: 'wait', isBehind: true });
});

test('a new leader says where the log ends only once its watermark reached its epoch', () => {
  const state = replica(2);
  take(state, { kind: 'metadata', metadata: metadata({ isr: nodes(1, 2) }) });
  expect(latestOffset(state)).toBeUndefined();
  expect(decideRead(state, read(9))).toEqual({ kind: 'wait', isBehind: true });
  take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(1) });
  take(state, {
    kind: 'follower-opened',
    follower: nodeId(2),
    brokerEpoch: state.metadata?.replicas[1]?.brokerEpoch ?? state.brokerEpoch,
    stream: 1,
    leaderEpoch: leaderEpoch(1),
    lastEpoch: leaderEpoch(1),
    logEnd: offset(2),
  });
  report(state, 2, 2);
  expect(latestOffset(state)).toBe(2);
  expect(decideRead(state, read(9))).toEqual({ kind: 'refused', code: 'OFFSET_OUT_OF_RANGE' });
});

test('a leader whose place is taken does not say where the log ends', () => {
  const state = replica(2);
  take(state, {
    kind: 'metadata',
    metadata: metadata({ isr: nodes(1) }, { minInsyncReplicas: 1 }),
  });
  take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(1) });
  expect(decideRead(state, read(9))).toEqual({ kind: 'refused', code: 'OFFSET_OUT_OF_RANGE' });
  const later = { ...read(9), position: { epoch: leaderEpoch(2), offset: offset(9) } };
  expect(decideRead(state, later)).toEqual({ kind: 'wait', isBehind: true });
  take(state, { kind: 'lease', isHeld: false });
  expect(decideRead(state, read(9))).toEqual({ kind: 'wait', isBehind: true });
});

test('a replica that still copies an epoch does not say that it ended', () => {
  const state = follower(3);
  started(state, 5, 3);
  expect(decideRead(state, read(0, [1, 5]))).toEqual({ kind: 'wait', isBehind: true });
});

test('an epoch without records still ends the one before it', () => {
  const state = follower(3);
  started(state, 3, 3);
  expect(decideRead(state, read(0, [1, 4]))).toEqual({ kind: 'position-lost', divergedAt: 3 });
});

const at = (epoch: number, end: number) => ({ epoch: leaderEpoch(epoch), offset: offset(end) });

/** It leads epoch 3 alone, with five committed records of epoch 1. */
function soleLeader(state = replica(5)) {
  const alone = metadata({ leaderEpoch: leaderEpoch(3), isr: nodes(1) }, { minInsyncReplicas: 1 });
  take(state, { kind: 'metadata', metadata: alone });
  take(state, { kind: 'verified-epoch-persisted', epoch: alone.leaderEpoch });
  return state;
}

test('a leader that has appended nothing knows that the epoch before its own has ended', () => {
  const position = at(1, 6);
  const verdict = decideRead(soleLeader(), { ...read(6), position });
  expect(verdict).toEqual({ kind: 'position-lost', divergedAt: 5 });
});

test.each([6, 9])('and so does one whose first records are not committed yet: at %i', (next) => {
  const state = soleLeader();
  take(state, {
    kind: 'metadata',
    metadata: metadata({ leaderEpoch: leaderEpoch(3), isr: nodes(1) }),
  });
  produce(state, { count: 2, acks: 'none' });
  expect(state).toMatchObject({ watermark: 5, log: { end: 7 } });
  const verdict = decideRead(state, { ...read(next), position: at(1, next) });
  expect(verdict).toEqual({ kind: 'position-lost', divergedAt: 5 });
  expect(decideRead(state, { ...read(5), position: at(1, 5) }).kind).toBe('wait');
});

test('also where it has led an epoch without records in between, which a restart finds in the history', () => {
  const history = [
    { epoch: leaderEpoch(1), startOffset: offset(0) },
    { epoch: leaderEpoch(2), startOffset: offset(5) },
  ];
  const state = soleLeader(replica(5, { history }));
  expect(decideRead(state, read(0, [1, 6]))).toEqual({ kind: 'position-lost', divergedAt: 5 });
  expect(decideRead(state, read(0, [1, 5])).kind).toBe('serve');
});

test('and so does a replica where all records of the later epoch are deleted', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 5);
  take(state, { kind: 'log-start', offset: offset(5) });
  expect(decideRead(state, read(5, [1, 6]))).toEqual({ kind: 'position-lost', divergedAt: 3 });
  expect(decideRead(state, read(5, [1, 3]))).toEqual({ kind: 'wait', isBehind: false });
});

test('but not before its start is committed: the next leader may have more of that epoch', () => {
  const state = follower(3);
  started(state, 3, 2);
  expect(decideRead(state, { ...read(4), position: at(1, 4) }).kind).toBe('wait');
});

test('an older epoch ends where the next one of the history begins, not where the present one does', () => {
  const history = [1, 2].map((epoch) => ({
    epoch: leaderEpoch(epoch),
    startOffset: offset(2 * epoch - 2),
  }));
  const state = replica(5, { history });
  take(state, {
    kind: 'metadata',
    metadata: metadata({ leader: nodeId(2), leaderEpoch: leaderEpoch(3) }),
  });
  started(state, 5, 5);
  const verdict = decideRead(state, { ...read(3), position: at(1, 3) });
  expect(verdict).toEqual({ kind: 'position-lost', divergedAt: 2 });
});

test('a later epoch that begins at the watermark may yet be cut, and so ends no other', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 3);
  expect(decideRead(state, { ...read(4), position: at(1, 4) }).kind).toBe('wait');
});

test('the leader refuses what lies beyond its log, also to a reader of its own epoch, and waits at its end', () => {
  const state = soleLeader();
  take(state, {
    kind: 'metadata',
    metadata: metadata({ leaderEpoch: leaderEpoch(3), isr: nodes(1) }),
  });
  produce(state, { count: 2, acks: 'none' });
  const position = at(3, 8);
  expect(decideRead(state, { ...read(8), position })).toMatchObject({
    code: 'OFFSET_OUT_OF_RANGE',
  });
  for (const inLog of [6, 7])
    expect(decideRead(state, read(inLog))).toEqual({ kind: 'wait', isBehind: true });
});

test('a token at the watermark is reached; one above it is not judged by its epoch yet', () => {
  const state = follower(5, 4);
  expect(decideRead(state, read(0, [1, 4])).kind).toBe('serve');
  expect(decideRead(state, read(0, [2, 5]))).toEqual({ kind: 'wait', isBehind: true });
});

test('what was deleted is out of range, and a token of it is not taken for lost', () => {
  const state = follower(3);
  started(state, 3);
  replicated(state, 3, 5, 5);
  take(state, { kind: 'log-start', offset: offset(3) });
  expect(decideRead(state, read(2))).toEqual({ kind: 'refused', code: 'OFFSET_OUT_OF_RANGE' });
  expect(decideRead(state, read(3, [1, 3])).kind).toBe('serve');
});

test.each([
  ['SHUTTING_DOWN', { kind: 'stop' }],
  ['DAMAGED_LOG', { kind: 'log-failed' }],
  ['DISK_FULL', { kind: 'log-failed', isDiskFull: true }],
] as const)('a replica that has stopped says why: %s', (code, end) => {
  const state = follower(5, 4);
  take(state, end);
  expect(decideRead(state, read(0))).toEqual({ kind: 'refused', code });
});

test('one that has halted serves nothing of the log that its leader contradicts', () => {
  const state = follower(5, 4);
  diverged(state, 1, 3);
  expect(decideRead(state, read(0))).toEqual({ kind: 'refused', code: 'DAMAGED_LOG' });
});
