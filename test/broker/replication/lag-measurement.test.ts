import { describe, expect, it } from 'vitest';
import type { ReplicaState } from '../../../broker/replication/core/state.ts';
import { ReplicaStatus } from '../../../broker/replication/replica-status.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import {
  applyInput,
  close,
  fireTimer,
  leader,
  metadata,
  nodes,
  open,
  produce,
  replica,
  report,
} from './core/builders.ts';

const hour = 3_600_000;

/** The lags at `nowMs`, of a replica that has led since `leaderSinceMs`. */
function followerLags(state: ReplicaState, nowMs: number, leaderSinceMs: number) {
  let now = leaderSinceMs;
  const status = new ReplicaStatus(state, { now: () => now });
  status.onRoleChanged();
  now = nowMs;
  return status.followerLags();
}

function lagOfNode3(state: ReplicaState, nowMs: number): number | undefined {
  const lags = followerLags(state, nowMs, 1_000);
  return lags.find((lag) => lag.nodeId === 3)?.ms;
}

/** Node 3 has everything at 2 s. */
function caughtUp(): ReplicaState {
  const state = leader();
  report(state, 3, 0);
  fireTimer(state, 2_000, 100);
  return state;
}

describe('followerLags', () => {
  it('counts the time a follower is disconnected, even without its timer, until it catches up', () => {
    const state = caughtUp();
    close(state, 3, 5_000);
    produce(state, { count: 10, nowMs: 6_000 });
    expect(lagOfNode3(state, hour)).toBe(hour - 5_000);
    open(state, 3, 2);
    report(state, 3, 5, 2);
    fireTimer(state, hour + 100, 100);
    expect(lagOfNode3(state, hour + 100)).toBe(hour + 100 - 5_000);
    report(state, 3, 10, 2);
    expect(lagOfNode3(state, hour + 200)).toBe(0);
  });

  it('counts from when a follower fell behind if it disconnected later', () => {
    const state = caughtUp();
    produce(state, { nowMs: 3_000 });
    fireTimer(state, 3_000, 100);
    close(state, 3, 5_000);
    expect(lagOfNode3(state, hour)).toBe(hour - 3_000);
  });

  it('does not count idle time', () => {
    const state = caughtUp();
    produce(state, { nowMs: hour });
    expect(lagOfNode3(state, hour)).toBe(0);
    fireTimer(state, hour + 100, 100);
    expect(lagOfNode3(state, hour + 600)).toBe(500);
  });

  it('reports the age of the last stored offset under continuous writes', () => {
    const state = caughtUp();
    for (let second = 3; second < 10; second++) {
      report(state, 3, state.log.logEndOffset);
      produce(state);
      fireTimer(state, second * 1_000, 100);
    }
    expect(lagOfNode3(state, 9_000)).toBe(1_000);
  });

  it.each([
    ['the election for a follower that was absent then', 3, hour - 1_000],
    ['its first stream for a follower that was added later', 2, 500],
  ])('measures lag from %s', (_, replicasAtFirst, ms) => {
    const state = replica();
    const first = metadata({ isr: nodes(1, 2) });
    const replicas = first.replicas.slice(0, replicasAtFirst);
    applyInput(state, { kind: 'metadata', metadata: { ...first, replicas } });
    produce(state, { count: 10 });
    applyInput(state, {
      kind: 'metadata',
      metadata: { ...first, partitionEpoch: partitionEpoch(2) },
    });
    open(state, 2);
    open(state, 3);
    fireTimer(state, hour - 500, 100);
    expect(lagOfNode3(state, hour)).toBe(ms);
  });

  it('counts only the missing records for a follower that is below the epoch start', () => {
    const state = replica(1_000);
    const epoch = leaderEpoch(2);
    applyInput(state, {
      kind: 'metadata',
      metadata: metadata({ leaderEpoch: epoch, isr: nodes(1, 2) }),
    });
    applyInput(state, {
      ...{ kind: 'follower-opened', follower: nodeId(3), brokerEpoch: brokerEpoch(3), stream: 1 },
      ...{ leaderEpoch: epoch, lastEpoch: leaderEpoch(1), logEndOffset: offset(900) },
      partitionEpoch: partitionEpoch(1),
    });
    report(state, 3, 950);
    const lags = followerLags(state, 0, 0);
    expect(lags.find((lag) => lag.nodeId === 3)?.records).toBe(50);
  });
});
