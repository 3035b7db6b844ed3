/** Node 3 is outside the in-sync set, and records never stop coming. */
import { expect, test } from 'vitest';
import { nearMs } from '../../../../broker/replication/core/joining.ts';
import { needsTicks } from '../../../../broker/replication/core/leader.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { leader, nodes, only, produce, report, stored, tick } from './builders.ts';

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
