import { describe, expect, test } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { metadata, only, replica, stored, take } from './builders.ts';
import { diverged, follower, replicated, started } from './follower-builders.ts';

describe('opening', () => {
  test('a diverged follower cuts, and asks again once the cut is durable', () => {
    const state = follower(5);
    expect(only(diverged(state, 1, 3), 'truncate')).toMatchObject([{ to: 3, isKeptAside: false }]);
    expect(state.log).toMatchObject({ end: 3, stored: 3 });
    const again = only(take(state, { kind: 'truncated', cuts: state.log.cuts }), 'open-stream');
    expect(again).toMatchObject([{ logEnd: 3, lastEpoch: 1, stream: 2 }]);
  });

  test('a cut is told of only where it takes something away', () => {
    const state = follower(5);
    const longer = diverged(state, 1, 9);
    expect(only(longer, 'truncate')).toMatchObject([{ to: 5 }]);
    expect(only(longer, 'event')).toEqual([]);
    take(state, { kind: 'truncated', cuts: state.log.cuts });
    const told = only(diverged(state, 1, 3), 'event');
    expect(told).toMatchObject([{ event: { event: 'truncated', logEnd: 5, truncateTo: 3 } }]);
  });

  test('it halts rather than cut below its own watermark', () => {
    const state = follower(5, 4);
    const effects = diverged(state, 1, 3);
    expect(only(effects, 'halt')).toHaveLength(1);
    expect(only(effects, 'truncate')).toEqual([]);
    expect(state.role).toMatchObject({ kind: 'stopped', why: 'halted' });
  });

  test('a log that begins behind all that an unclean leader has begins anew there', () => {
    const over = { logStart: offset(3), watermark: offset(4) };
    const state = replica(5, over);
    state.log.history.splice(0, 1, { epoch: leaderEpoch(1), startOffset: offset(3) });
    const facts = { leader: nodeId(2), leaderEpoch: leaderEpoch(3), uncleanEpoch: leaderEpoch(2) };
    take(state, { kind: 'metadata', metadata: metadata(facts) });
    expect(only(diverged(state, 1, 2), 'truncate')).toMatchObject([{ to: 3, isKeptAside: true }]);
    take(state, { kind: 'truncated', cuts: state.log.cuts });
    expect(only(diverged(state, undefined, 2), 'reset')).toMatchObject([{ to: 2 }]);
    take(state, { kind: 'truncated', cuts: state.log.cuts });
    expect(state.log).toMatchObject({ start: 2, end: 2 });
    expect(state.role).toMatchObject({ phase: 'opening' });
  });

  test('it begins anew where the leader has deleted what both may have had', () => {
    const state = follower(5, 2);
    expect(only(diverged(state, undefined, 3), 'reset')).toMatchObject([{ to: 3 }]);
    expect(state.log).toMatchObject({ start: 3, end: 3 });
    const halted = follower(5, 4);
    expect(only(diverged(halted, undefined, 3), 'halt')).toHaveLength(1);
  });

  test('a log that retention has passed warns only if it is from before an unclean election', () => {
    const told = (state: ReturnType<typeof follower>) =>
      only(diverged(state, undefined, 9), 'event');
    expect(told(follower(5, 4, 2))).toMatchObject([{ event: { event: 'dropped-after-loss' } }]);
    expect(told(follower(5, 4))).toEqual([]);
    const copy = follower(0, 0, 2);
    started(copy, 0);
    replicated(copy, 0, 1);
    take(copy, { kind: 'stream-closed', stream: copy.streams });
    take(copy, { kind: 'leader-reachable', node: nodeId(2) });
    expect(told(copy)).toEqual([]);
    expect(copy.log.start).toBe(9);
  });

  test('after a committed unclean election it cuts there, and keeps the bytes aside', () => {
    const state = follower(5, 4, 2);
    expect(only(diverged(state, 1, 3), 'truncate')).toMatchObject([{ to: 3, isKeptAside: true }]);
    expect(state.watermark).toBe(3);
  });

  test('a cut below the watermark is told as a loss, one at the watermark is not', () => {
    expect(only(diverged(follower(5, 4, 2), 1, 3), 'event')).toMatchObject([
      { event: { event: 'committed-records-cut', truncateTo: 3, watermark: 4 } },
    ]);
    expect(only(diverged(follower(5, 3, 2), 1, 3), 'event')).toMatchObject([
      { event: { event: 'truncated' } },
    ]);
  });

  test('it starts anew where the leader has nothing that it could agree on', () => {
    const state = follower(2);
    const answer = { kind: 'reset', logStart: offset(9) } as const;
    const stream = state.streams;
    const input = { kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(3), answer } as const;
    expect(only(take(state, input), 'reset')).toMatchObject([{ to: 9 }]);
    expect(state.log).toMatchObject({ start: 9, end: 9, history: [] });
  });

  test('a log that starts anew counts as stored once that is durable', () => {
    const state = follower(2);
    const answer = { kind: 'reset', logStart: offset(9) } as const;
    const stream = state.streams;
    take(state, { kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(3), answer });
    expect(state.log.stored).toBe(2);
    take(state, { kind: 'truncated', cuts: state.log.cuts });
    expect(state.log.stored).toBe(9);
  });

  test('answers of an earlier stream are ignored', () => {
    const state = follower(5);
    take(state, { kind: 'stream-closed', stream: 1 });
    take(state, { kind: 'leader-reachable', node: nodeId(2) });
    const answer = { kind: 'diverged', epoch: undefined, endOffset: offset(0) } as const;
    take(state, { kind: 'stream-answered', stream: 1, leaderEpoch: leaderEpoch(3), answer });
    expect(state.log.end).toBe(5);
  });
});

describe('copying', () => {
  test('nothing stored is reported before the verified epoch is durable', () => {
    const state = follower(0);
    expect(only(started(state, 1), 'report')).toMatchObject([{ storedEnd: undefined }]);
    replicated(state, 0, 1);
    const flushed = stored(state, 1);
    expect(only(flushed, 'persist-verified-epoch')).toMatchObject([{ epoch: 3 }]);
    expect(only(flushed, 'report')).toMatchObject([{ logEnd: 1, storedEnd: undefined }]);
    const durable = take(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(3) });
    expect(only(durable, 'report')).toMatchObject([{ storedEnd: 1 }]);
  });

  test('a gap closes the stream; the watermark never passes the log', () => {
    const state = follower(0);
    started(state, 0);
    replicated(state, 0, 1, 9);
    expect(state.watermark).toBe(1);
    expect(only(replicated(state, 5, 6), 'close-stream')).toHaveLength(1);
    expect(state.log.end).toBe(1);
  });

  test('an epoch below that of the last record closes the stream: the log could not take it', () => {
    const state = follower(1);
    started(state, 1);
    const stream = state.streams;
    const effects = take(state, {
      ...{ kind: 'replicated', stream, leaderEpoch: leaderEpoch(3), watermark: offset(0) },
      ...{ baseOffset: offset(1), endOffset: offset(2) },
      epochs: [{ epoch: leaderEpoch(0), startOffset: offset(1) }],
    });
    expect(effects).toEqual([{ kind: 'close-stream', stream }]);
    expect(state.log.end).toBe(1);
  });

  test('a flush that began before a cut says nothing', () => {
    const state = follower(5);
    diverged(state, 1, 3);
    take(state, { kind: 'stored', end: offset(3), cuts: 0 });
    state.log.stored = offset(1);
    take(state, { kind: 'stored', end: offset(3), cuts: 0 });
    expect(state.log.stored).toBe(1);
  });

  test('after the promise nothing is taken or reported, and the round is answered again', () => {
    const state = follower(0);
    started(state, 0);
    const facts = {
      leader: undefined,
      leaderEpoch: leaderEpoch(4),
      partitionEpoch: partitionEpoch(9),
    };
    const promised = take(state, { kind: 'metadata', metadata: metadata(facts) });
    expect(only(promised, 'answer-promise')).toMatchObject([{ leaderEpoch: 4, storedEnd: 0 }]);
    expect(replicated(state, 0, 1)).toEqual([]);
    expect(stored(state, 1)).toEqual([]);
    const again = take(state, { kind: 'promise-asked', leaderEpoch: leaderEpoch(4) });
    expect(only(again, 'answer-promise')).toHaveLength(1);
  });
});
