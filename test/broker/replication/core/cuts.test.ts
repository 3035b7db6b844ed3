/** How far a follower cuts its log, and what it does until the cut is durable. */
import { expect, test } from 'vitest';
import type { PartitionStart } from '../../../../broker/replication/core/partition.ts';
import { recoveryEpochJump } from '../../../../proto/metadata/quorum-recovery.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { committed, nodes, only, replica, stored, take } from './builders.ts';
import { answered, diverged, follower, replicated, started } from './follower-builders.ts';

const leadBy = (node: number | undefined, epoch: number) => ({
  leader: node === undefined ? undefined : nodeId(node),
  leaderEpoch: leaderEpoch(epoch),
});

/** It follows in epoch 3 with five records, four of them committed; epoch 2 began with an unclean election. */
function afterUnclean(start: Partial<PartitionStart>, isCompacted = false) {
  const state = replica(5, { watermark: offset(4), ...start });
  take(state, committed(1, { ...leadBy(2, 3), uncleanEpoch: leaderEpoch(2) }, { isCompacted }));
  return state;
}

test('an unclean election excuses no cut of what was committed after it', () => {
  const state = afterUnclean({ verifiedEpoch: leaderEpoch(2) });
  expect(only(diverged(state, 1, 3), 'halt')).toHaveLength(1);
});

test('nor a lower start of a compacted log that has deleted all that was committed', () => {
  const state = afterUnclean({ verifiedEpoch: leaderEpoch(2), logStart: offset(4) }, true);
  expect(only(diverged(state, 1, 3), 'halt')).toMatchObject([{ truncateTo: 3 }]);
});

test('a compacted log that is cut below its watermark is copied anew; one that is cut at it is not', () => {
  expect(only(diverged(afterUnclean({}, true), 1, 3), 'truncate')).toMatchObject([{ to: 0 }]);
  expect(only(diverged(afterUnclean({}, true), 1, 4), 'truncate')).toMatchObject([{ to: 4 }]);
});

test('a compacted log that agrees is copied anew only if all of it is from before an unclean election', () => {
  expect(only(started(afterUnclean({}, true), 5), 'truncate')).toMatchObject([{ to: 0 }]);
  const history = [{ epoch: leaderEpoch(2), startOffset: offset(0) }];
  expect(only(started(afterUnclean({ history }, true), 5), 'truncate')).toEqual([]);
});

test('an emptied log forgets its verified epoch only if that is from before an unclean election', () => {
  const left = (verified: number): number => {
    const state = afterUnclean({ verifiedEpoch: leaderEpoch(verified) });
    expect(only(diverged(state, undefined, 5), 'reset')).toHaveLength(1);
    return state.verifiedEpoch;
  };
  expect([left(1), left(2)]).toEqual([0, 2]);
});

test('a leader that has deleted up to the watermark of a follower contradicts nothing that was committed', () => {
  expect(only(diverged(follower(5, 4), undefined, 4), 'reset')).toMatchObject([{ to: 4 }]);
});

test('a log is begun anew on the word of the leader only where that loses no record of it', () => {
  const resets = (records: number, start: number) =>
    only(answered(follower(records), { kind: 'reset', logStart: offset(start) }), 'reset').length;
  expect([resets(5, 6), resets(5, 5), resets(5, 3)]).toEqual([1, 0, 0]);
  const empty = replica(0, { logStart: offset(5), logEnd: offset(5) });
  take(empty, committed(1, leadBy(2, 3)));
  const effects = answered(empty, { kind: 'reset', logStart: offset(3) });
  expect(only(effects, 'reset')).toMatchObject([{ to: 3 }]);
  expect(empty.log.stored).toBe(3);
});

test('a cut stores nothing: what was not flushed is not promised', () => {
  const state = replica(5, { storedEnd: offset(2) });
  take(state, committed(1, leadBy(2, 3)));
  diverged(state, 1, 4);
  take(state, { kind: 'truncated', cuts: 1 });
  expect(only(take(state, committed(2, leadBy(undefined, 4))), 'answer-promise')).toMatchObject([
    { storedEnd: 2 },
  ]);
});

test('a new leader is asked only once the cut for the former one is durable', () => {
  const state = follower(5);
  diverged(state, 1, 3);
  const effects = take(state, committed(2, leadBy(3, 4)));
  expect(only(effects, 'close-stream')).toMatchObject([{ stream: 1 }]);
  expect(only(effects, 'open-stream')).toEqual([]);
  expect(take(state, { kind: 'truncated', cuts: 1 })).toMatchObject([
    { kind: 'open-stream', leader: 3, logEnd: 3 },
  ]);
});

test('who may not lead its epoch does not begin to when a cut ends', () => {
  const state = replica(5, { forfeitedEpoch: leaderEpoch(4) });
  take(state, committed(1, leadBy(2, 3)));
  diverged(state, 1, 3);
  expect(only(take(state, committed(2, leadBy(1, 4))), 'resign')).toHaveLength(1);
  expect(take(state, { kind: 'truncated', cuts: 1 })).toEqual([]);
});

test('nor who has only promised', () => {
  const state = follower(5);
  diverged(state, 1, 3);
  take(state, committed(2, leadBy(undefined, 4)));
  expect(take(state, { kind: 'truncated', cuts: 1 })).toEqual([]);
});

test('nothing is reported on a stream that has not agreed', () => {
  const state = replica(5, { storedEnd: offset(2), watermark: offset(2) });
  take(state, committed(1, leadBy(2, 3)));
  expect(stored(state, 5)).toEqual([]);
  expect(take(state, { kind: 'log-start', offset: offset(1) })).toEqual([]);
  expect(take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(2) })).toEqual([]);
});

test('a refused follower asks again when its leader is reachable', () => {
  const state = follower(3);
  answered(state, { kind: 'refused', code: 'UNKNOWN_LEADER_EPOCH' });
  const effects = take(state, { kind: 'leader-reachable', node: nodeId(2) });
  expect(effects).toMatchObject([{ kind: 'open-stream', stream: 2 }]);
});

test('an epoch enters the history, and is made durable as verified, once', () => {
  const state = follower(3);
  expect(only(started(state, 3), 'persist-verified-epoch')).toHaveLength(1);
  replicated(state, 3, 4);
  replicated(state, 4, 5);
  expect(only(stored(state, 5), 'persist-verified-epoch')).toEqual([]);
  expect(state.log.history.map(({ startOffset }) => startOffset)).toEqual([0, 3]);
});

test('a suspect replica stays so in a round, whose in-sync set is from before the damage', () => {
  const state = replica(3, { isSuspect: true });
  const effects = take(state, committed(1, leadBy(undefined, 2)));
  expect(only(effects, 'answer-promise')).toMatchObject([{ isSuspect: true }]);
});

test.each([
  ['is none once it has become eligible', 3, false],
  ['stays so where the sets that a lost quorum left have it', recoveryEpochJump, true],
])('a suspect replica outside the sets %s', (_, epoch, isSuspect) => {
  const state = replica(3, { isSuspect: true });
  take(state, committed(1, { ...leadBy(2, 2), isr: nodes(2, 3) }));
  const round = { ...leadBy(undefined, epoch), isr: [], elr: nodes(1, 2) };
  expect(only(take(state, committed(5, round)), 'answer-promise')).toMatchObject([{ isSuspect }]);
});

test('an epoch that was on its way to the disk when the log was emptied is forgotten too', () => {
  const state = replica(5);
  take(state, committed(1, leadBy(1, 2)));
  expect(state.persistingEpoch).toBe(2);
  take(state, committed(2, { ...leadBy(2, 3), uncleanEpoch: leaderEpoch(3) }));
  expect(only(diverged(state, undefined, 5), 'forget-verified-epoch')).toHaveLength(1);
  take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(2) });
  expect(state.verifiedEpoch).toBe(0);
});
