/** `semi-sync` on a topic that lets it degrade after a second. No follower answers. */
import { expect, test } from 'vitest';
import { isDegraded } from '../../../../broker/replication/core/semi-sync.ts';
import {
  committed,
  events,
  leader,
  nodes,
  produce,
  replies,
  report,
  stored,
  take,
  tick,
} from './builders.ts';

const sets = { semiSyncMembers: nodes(1, 2, 3) };

function waiting() {
  const state = leader(sets, { semiSyncOnTimeout: 'degrade' });
  produce(state, { acks: 'semi-sync' });
  return state;
}

test('a write is given its time, and one that is late takes along those that the leader has stored', () => {
  const state = waiting();
  produce(state, { token: 2, acks: 'semi-sync', nowMs: 500 });
  produce(state, { token: 3, acks: 'semi-sync', nowMs: 600 });
  stored(state, 2);
  expect(replies(tick(state, 999))).toEqual([]);
  expect(replies(tick(state, 1_000, 1))).toEqual(['1 acked degraded', '2 acked degraded']);
  expect(replies(stored(state, 3))).toEqual(['3 acked degraded']);
});

/** A write whose request is over after 600 ms, and the next one, which has as long. */
function outlasted() {
  const state = leader(sets, { semiSyncOnTimeout: 'degrade' });
  produce(state, { acks: 'semi-sync', deadlineMs: 600 });
  stored(state, 1);
  expect(replies(tick(state, 600))).toEqual([expect.stringContaining('SEMI_SYNC_TIMEOUT')]);
  produce(state, { token: 2, acks: 'semi-sync', nowMs: 700, deadlineMs: 1_300 });
  stored(state, 2);
  return state;
}

test('the time runs on where requests are shorter than it', () => {
  const state = outlasted();
  expect(replies(tick(state, 999))).toEqual([]);
  expect(replies(tick(state, 1_000, 1))).toEqual(['2 acked degraded']);
});

test('a write that has reached the level behind its request shortens the time of no other', () => {
  const state = outlasted();
  report(state, 2, 1);
  expect(replies(tick(state, 1_000))).toEqual([]);
});

test('a slow disk of the leader does not degrade the level', () => {
  expect(tick(waiting(), 1_000)).toEqual([]);
});

test('nothing is acknowledged by the leader alone without its lease', () => {
  const state = waiting();
  stored(state, 1);
  take(state, { kind: 'lease', isHeld: false });
  expect(tick(state, 1_000)).toEqual([]);
});

test('a write that came after the topic was set to fail is never degraded', () => {
  const state = waiting();
  stored(state, 1);
  tick(state, 1_000);
  expect(isDegraded(state)).toBe(true);
  take(state, committed(1, sets));
  expect(isDegraded(state)).toBe(false);
  produce(state, { token: 2, acks: 'semi-sync', nowMs: 1_000 });
  expect(replies(stored(state, 2))).toEqual([]);
});

test('the level recovers though nothing waits, as soon as a follower has what there was when it degraded', () => {
  const state = waiting();
  stored(state, 1);
  tick(state, 1_000);
  expect(events(report(state, 2, 0))).toEqual([]);
  expect(events(report(state, 2, 1))).toEqual([{ event: 'semi-sync-recovered' }]);
});

test('it recovers also where the set was closed meanwhile, and the next write waits for a follower', () => {
  const state = waiting();
  stored(state, 1);
  tick(state, 1_000);
  take(state, committed(2, { semiSyncMembers: [] }, { semiSyncOnTimeout: 'degrade' }));
  expect(events(report(state, 2, 0))).toEqual([]);
  expect(events(report(state, 2, 1))).toEqual([{ event: 'semi-sync-recovered' }]);
  produce(state, { token: 2, acks: 'semi-sync', nowMs: 1_000 });
  expect(replies(stored(state, 2))).toEqual([]);
});

test('it stays degraded while its set cannot be opened, whatever the followers have', () => {
  const state = leader({}, { semiSyncOnTimeout: 'degrade' });
  produce(state, { acks: 'semi-sync' });
  stored(state, 1);
  tick(state, 1_000);
  report(state, 2, 1);
  expect(isDegraded(state)).toBe(true);
});
