/** A replica at rest gets no ticks: so whatever waits for a time has to ask for them. */
import { expect, test } from 'vitest';
import { needsTicks } from '../../../../broker/replication/core/leader.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { close, committed, leader, nodes, open, produce, report, take } from './builders.ts';
import { follower } from './follower-builders.ts';

/** The follower has all that the leader has, which itself is slow to store it. */
function write(state: PartitionState, acks: 'leader' | 'all'): void {
  produce(state, { acks });
  report(state, 2, 1);
}

test.each<[string, (state: PartitionState) => unknown]>([
  ['a write at leader', (state) => write(state, 'leader')],
  ['a write at all', (state) => write(state, 'all')],
  [
    'a hand-over',
    (state) => take(state, { kind: 'hand-over', successor: nodeId(2), deadlineMs: 500 }),
  ],
  [
    'a semi-sync set',
    (state) => take(state, committed(2, { isr: nodes(1, 2), semiSyncMembers: nodes(1, 2) })),
  ],
  ['a proposal', (state) => [open(state, 3), report(state, 3, 0), close(state, 3)]],
])('%s asks for ticks', (_what, begin) => {
  const state = leader({ isr: nodes(1, 2) }, {}, [2]);
  report(state, 2, 0);
  expect(needsTicks(state)).toBe(false);
  begin(state);
  expect(needsTicks(state)).toBe(true);
});

test('a follower never does', () => {
  expect(needsTicks(follower(3))).toBe(false);
});
