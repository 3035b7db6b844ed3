import { expect, test } from 'vitest';
import { needsTicks } from '../../../../broker/replication/core/leader.ts';
import { followerLags } from '../../../../broker/replication/lag-measurement.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import { close, leader, metadata, nodes, only, open, replica, report, take } from './builders.ts';

test('a follower that is away costs no ticks once it has left the in-sync set, until it is back', () => {
  const state = leader();
  report(state, 2, 0);
  report(state, 3, 0);
  close(state, 3);
  expect(needsTicks(state)).toBe(true);
  const shrunk = metadata({ isr: nodes(1, 2), partitionEpoch: partitionEpoch(2) });
  take(state, { kind: 'metadata', metadata: shrunk });
  expect(needsTicks(state)).toBe(false);
  open(state, 3, 2);
  expect(needsTicks(state)).toBe(true);
  expect(only(report(state, 3, 0, 2), 'propose')).toHaveLength(1);
});

test('back, and still below the start of the epoch, it lags by what it lacks and not by the whole log', () => {
  const state = replica(1_000);
  const epoch = leaderEpoch(2);
  take(state, { kind: 'metadata', metadata: metadata({ leaderEpoch: epoch, isr: nodes(1, 2) }) });
  take(state, {
    ...{ kind: 'follower-opened', follower: nodeId(3), brokerEpoch: brokerEpoch(3), stream: 1 },
    ...{ leaderEpoch: epoch, lastEpoch: leaderEpoch(1), logEnd: offset(900) },
  });
  report(state, 3, 950);
  const lags = followerLags(state, 0, 0, undefined);
  expect(lags.find((lag) => lag.nodeId === 3)?.records).toBe(50);
});
