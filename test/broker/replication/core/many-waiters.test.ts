import { expect, test } from 'vitest';
import { leader, produce, replies, tick } from './builders.ts';

test('a write times out among more that wait than a call takes arguments', () => {
  const state = leader();
  produce(state, { token: 1, deadlineMs: 1_000 });
  // Ten requests: each may hold 20,000 writes to one partition.
  for (let token = 2; token <= 200_000; token++) produce(state, { token });
  expect(replies(tick(state, 1_000, 0))).toEqual(['1 ACK_TIMEOUT maybe-written']);
});
