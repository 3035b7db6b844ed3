/** When the committed set of semi-sync members is changed, and what is acknowledged meanwhile. */
import { expect, test } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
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

const sets = { semiSyncMembers: nodes(1, 2, 3) };
const asked = (effects: Effect[]) =>
  only(effects, 'propose').map(({ proposal }) => proposal.semiSync);

test('a set is kept for a minute after its last use', () => {
  const state = leader(sets);
  for (const member of [2, 3]) report(state, member, 0);
  tick(state, 50_000);
  produce(state, { acks: 'semi-sync', nowMs: 50_000 });
  stored(state, 1);
  for (const member of [2, 3]) report(state, member, 1);
  expect(asked(tick(state, 110_000, 60_000))).toEqual([]);
  expect(asked(tick(state, 110_001, 1))).toEqual(['close']);
});

test('it is not closed while a member of the in-sync set lacks what was acknowledged', () => {
  const state = leader(sets, { lagTimeMaxMs: 100_000 });
  produce(state, { acks: 'semi-sync' });
  stored(state, 1);
  report(state, 2, 1);
  produce(state, { acks: 'semi-sync' });
  report(state, 3, 0);
  expect(asked(tick(state, 61_000))).toEqual([]);
  expect(asked(report(state, 3, 1))).toEqual(['close']);
});

test('when the level is switched off, what waits is not acknowledged, and the set is closed behind it', () => {
  const state = leader(sets);
  produce(state, { acks: 'semi-sync' });
  expect(asked(take(state, committed(1, sets, { semiSyncReplicas: 0 })))).toEqual([]);
  stored(state, 1);
  expect(replies(report(state, 2, 1))).toEqual([]);
  const effects = tick(state, 1_000);
  expect([replies(effects), asked(effects)]).toEqual([
    ['1 SEMI_SYNC_TIMEOUT maybe-written'],
    ['close'],
  ]);
});

test('nor is a set opened for what waits then', () => {
  const state = leader();
  produce(state, { acks: 'semi-sync' });
  expect(asked(take(state, committed(2, {}, { semiSyncReplicas: 0 })))).toEqual([]);
});

test.each([
  ['has grown', nodes(1, 2, 3)],
  ['has another member in the place of one', nodes(1, 3)],
])('the set is settled on an in-sync set that %s', (_how, isr) => {
  const state = leader({ isr: nodes(1, 2), semiSyncMembers: nodes(1, 2) });
  take(state, committed(2, { isr, semiSyncMembers: nodes(1, 2) }));
  expect(asked(report(state, 3, 0))).toEqual(['settle']);
});

test('a raised k that may yet be committed is needed, also when it was lowered again', () => {
  const state = leader(sets);
  for (const member of [2, 3]) report(state, member, 0);
  expect(asked(take(state, committed(1, sets, { semiSyncReplicas: 3 })))).toEqual(['settle']);
  take(state, committed(1, sets));
  produce(state, { acks: 'semi-sync' });
  stored(state, 1);
  expect(replies(report(state, 2, 1))).toEqual([]);
  expect(replies(report(state, 3, 1))).toEqual(['1 acked']);
});
