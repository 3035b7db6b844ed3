/** Node 3 is outside the in-sync set, and records never stop coming. */
import { expect, test } from 'vitest';
import { nearMs } from '../../../../broker/replication/core/joining.ts';
import { needsTicks } from '../../../../broker/replication/core/leader.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  answerProposal,
  close,
  events,
  leader,
  metadata,
  nodes,
  only,
  produce,
  report,
  stored,
  take,
  tick,
} from './builders.ts';

/** One more record, which both members store. */
function write(state: PartitionState): void {
  produce(state, { acks: 'none' });
  stored(state, state.log.end);
  report(state, 2, state.log.end);
}

/** It takes so long to store the first record, and by then there is a second. */
function chasing(tookMs: number): PartitionState {
  const state = leader({ isr: nodes(1, 2) });
  write(state);
  report(state, 3, 0);
  tick(state, 0);
  write(state);
  report(state, 3, 1);
  tick(state, tookMs);
  return state;
}

test('one that keeps up is waited for, and is proposed when it has reached the watermark', () => {
  const state = chasing(nearMs - 1);
  write(state);
  expect(state.watermark).toBe(2);
  expect(only(report(state, 3, 2), 'propose')).toHaveLength(1);
  report(state, 3, 3);
  expect(state.watermark).toBe(3);
});

test('the watermark moves with the one that is waited for, also while another proposal keeps it from joining', () => {
  const state = chasing(10);
  produce(state, { acks: 'semi-sync' });
  write(state);
  report(state, 3, 3);
  expect([state.watermark, state.log.end]).toEqual([3, 4]);
});

test('and never beyond a member, however far that one is', () => {
  const state = chasing(10);
  produce(state, { acks: 'semi-sync' });
  stored(state, 3);
  report(state, 3, 3);
  expect(state.watermark).toBe(2);
});

test('one that does not reach a watermark is not waited for, however often the leader looks', () => {
  const state = chasing(nearMs);
  tick(state, nearMs + 10, 10);
  write(state);
  expect(state.watermark).toBe(3);
});

test('one that was far behind is waited for once it keeps up', () => {
  const state = chasing(nearMs);
  write(state);
  report(state, 3, 2);
  tick(state, nearMs + 10, 10);
  write(state);
  expect(state.watermark).toBe(3);
});

test('one that is further behind holds up nobody', () => {
  const state = chasing(nearMs);
  write(state);
  expect(state.watermark).toBe(3);
});

test('one that stops is waited for once, and not for longer than it may lag to be near', () => {
  const state = chasing(10);
  write(state);
  tick(state, 10 + nearMs - 1, nearMs - 1);
  expect([state.watermark, needsTicks(state)]).toEqual([2, true]);
  tick(state, 10 + nearMs, 1);
  expect(state.watermark).toBe(3);
  tick(state, 20 + nearMs, 10);
  write(state);
  expect(state.watermark).toBe(4);
});

test('also one that stops at the watermark, while another proposal keeps it from joining', () => {
  const state = chasing(10);
  expect(only(produce(state, { acks: 'semi-sync' }), 'propose')).toHaveLength(1);
  write(state);
  report(state, 3, 2);
  tick(state, 10 + nearMs - 1, nearMs - 1);
  expect(state.watermark).toBe(2);
  tick(state, 10 + nearMs, 1);
  expect(state.watermark).toBe(4);
  tick(state, 20 + nearMs, 10);
  write(state);
  expect(state.watermark).toBe(5);
});

test('one whose stream ends is waited for no longer', () => {
  const state = chasing(10);
  write(state);
  close(state, 3, 10);
  expect(state.watermark).toBe(3);
});

const withoutThird = {
  isr: nodes(1, 2),
  replicas: metadata().replicas.map((one) => ({ ...one, isEligible: one.nodeId !== 3 })),
};

test('nor one whose broker has begun to stop', () => {
  const state = chasing(10);
  write(state);
  take(state, { kind: 'metadata', metadata: metadata(withoutThird) });
  expect(state.watermark).toBe(3);
});

test('nor one that has joined and left again', () => {
  const state = chasing(10);
  report(state, 3, 2);
  const joined = metadata({ partitionEpoch: partitionEpoch(10) });
  take(state, { kind: 'metadata', metadata: joined });
  write(state);
  const left = metadata({ ...withoutThird, partitionEpoch: partitionEpoch(11) });
  take(state, { kind: 'metadata', metadata: left });
  expect(state.watermark).toBe(3);
});

test('one that leaves, and is refused, does not keep out one that stays', () => {
  const replicas = metadata().replicas.map((one) => ({ ...one, isLeaving: one.nodeId === 3 }));
  const state = leader({ isr: nodes(1), replicas });
  expect(only(report(state, 3, 0), 'propose')).toHaveLength(1);
  report(state, 2, 0);
  answerProposal(state, { kind: 'rejected', partitionEpoch: partitionEpoch(1) });
  expect(events(tick(state, 200))).toMatchObject([{ event: 'isr-expand-proposed', added: [2] }]);
});
