/** A planned move to node 2, which lacks one record. */
import { expect, test } from 'vitest';
import { farMs, roundMs } from '../../../../broker/replication/core/hand-over.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  committed,
  leader,
  nodes,
  only,
  produce,
  replies,
  report,
  stored,
  take,
  tick,
} from './builders.ts';

function handingOver(isr = nodes(1, 2, 3)) {
  const state = leader({ isr });
  produce(state, { acks: 'none' });
  stored(state, 1);
  take(state, { kind: 'hand-over', successor: nodeId(2), deadlineMs: 500 });
  return state;
}

const held = ['1 LEADER_NOT_AVAILABLE not-written'];

test('is ready once the successor has stored everything, and says so once', () => {
  const state = handingOver();
  expect(only(report(state, 2, 0), 'hand-over-ready')).toEqual([]);
  expect(only(report(state, 2, 1), 'hand-over-ready')).toMatchObject([{ successor: 2 }]);
  expect(only(report(state, 3, 1), 'hand-over-ready')).toEqual([]);
});

test('and again when the partition has changed: the controller refuses what was said before', () => {
  const state = handingOver();
  report(state, 2, 1);
  expect(only(take(state, committed(1)), 'hand-over-ready')).toEqual([]);
  const shrunk = committed(2, { isr: nodes(1, 2) });
  expect(only(take(state, shrunk), 'hand-over-ready')).toMatchObject([{ successor: 2 }]);
});

test('is not ready for a successor outside the in-sync set', () => {
  expect(only(report(handingOver(nodes(1, 3)), 2, 1), 'hand-over-ready')).toEqual([]);
});

test('holds appends until its deadline', () => {
  const state = handingOver();
  tick(state, 499);
  expect(replies(produce(state))).toEqual(held);
  tick(state, 500, 1);
  expect(only(produce(state), 'append')).toHaveLength(1);
});

test('and no longer where the successor is near: if no round opens by then, no controller answers', () => {
  const state = handingOver();
  tick(state, farMs - 1);
  report(state, 2, 1);
  tick(state, 500, 1);
  expect(only(produce(state, { acks: 'all' }), 'append')).toHaveLength(1);
});

test('but for longer once a far one is ready: with one more record it would win the round itself', () => {
  const state = handingOver();
  tick(state, farMs);
  report(state, 2, 1);
  tick(state, 499 + roundMs);
  expect(replies(produce(state, { acks: 'all' }))).toEqual(held);
});

test('holds none once it is cancelled', () => {
  const state = handingOver();
  take(state, { kind: 'hand-over-cancelled' });
  expect(only(produce(state), 'append')).toHaveLength(1);
});

test('once it was ready, takes nothing at `leader` until it is cancelled: the successor may lead by now', () => {
  const state = handingOver();
  report(state, 2, 1);
  tick(state, 500);
  expect(replies(produce(state, { acks: 'leader' }))).toEqual(held);
  expect(only(produce(state, { acks: 'all' }), 'append')).toHaveLength(1);
  take(state, { kind: 'hand-over-cancelled' });
  expect(only(produce(state, { acks: 'leader' }), 'append')).toHaveLength(1);
});
