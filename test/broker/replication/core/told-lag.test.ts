/** The lag in time that a scrape and a description tell: by the node's clock, whatever the leader counted. */
import { expect, test } from 'vitest';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { followerLags } from '../../../../broker/replication/lag-measurement.ts';
import { partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  close,
  leader,
  metadata,
  nodes,
  open,
  produce,
  replica,
  report,
  take,
  tick,
} from './builders.ts';

const hour = 3_600_000;

function toldOf3(state: PartitionState, nowMs: number): number | undefined {
  const lags = followerLags(state, nowMs, 1_000, undefined);
  return lags.find((lag) => lag.nodeId === 3)?.ms;
}

/** Node 3 has everything at 2 s. */
function level(): PartitionState {
  const state = leader();
  report(state, 3, 0);
  tick(state, 2_000, 100);
  return state;
}

test('the time that a follower is away counts without ticks, and until it has caught up', () => {
  const state = level();
  close(state, 3, 5_000);
  produce(state, { count: 10, nowMs: 6_000 });
  expect(toldOf3(state, hour)).toBe(hour - 5_000);
  open(state, 3, 2);
  report(state, 3, 5, 2);
  tick(state, hour + 100, 100);
  expect(toldOf3(state, hour + 100)).toBe(hour + 100 - 5_000);
  report(state, 3, 10, 2);
  expect(toldOf3(state, hour + 200)).toBe(0);
});

test('one that was behind when its stream ended lags since it fell behind', () => {
  const state = level();
  produce(state, { nowMs: 3_000 });
  tick(state, 3_000, 100);
  close(state, 3, 5_000);
  expect(toldOf3(state, hour)).toBe(hour - 3_000);
});

test('a time in which nothing was written is no lag', () => {
  const state = level();
  produce(state, { nowMs: hour });
  expect(toldOf3(state, hour)).toBe(0);
  tick(state, hour + 100, 100);
  expect(toldOf3(state, hour + 600)).toBe(500);
});

test('under writes that never pause it is the age of what the follower has reached', () => {
  const state = level();
  for (let second = 3; second < 10; second++) {
    report(state, 3, state.log.end);
    produce(state);
    tick(state, second * 1_000, 100);
  }
  expect(toldOf3(state, 9_000)).toBe(1_000);
});

test.each([
  ['was away when the lead began lags since then', 3, hour - 1_000],
  ['was added later lags since it began to copy', 2, 500],
])('one that %s', (_, replicasAtFirst, ms) => {
  const state = replica();
  const first = metadata({ isr: nodes(1, 2) });
  const replicas = first.replicas.slice(0, replicasAtFirst);
  take(state, { kind: 'metadata', metadata: { ...first, replicas } });
  produce(state, { count: 10 });
  take(state, { kind: 'metadata', metadata: { ...first, partitionEpoch: partitionEpoch(2) } });
  open(state, 2);
  open(state, 3);
  tick(state, hour - 500, 100);
  expect(toldOf3(state, hour)).toBe(ms);
});
