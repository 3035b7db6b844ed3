import { expect, test } from 'vitest';
import { explore } from '../../broker/replication/exhaustive/explore.ts';
import { searchTailLoss } from '../../broker/replication/exhaustive/tail-loss.ts';

/**
 * Three replicas, two records, three epochs, a member that is fenced and joins again, elections: in
 * every order, as far as the number of states allows (`STATES=1000000` goes further). It is cut: the
 * whole of it is out of reach. Links between replicas are quick here, or it would be cut much earlier.
 */
const maxStates = Number(process.env['STATES'] ?? '100000');

test('a bounded model check of three replicas on a fast network finds no safety violation', () => {
  const found = explore({
    options: { replicas: 3, minInsyncReplicas: 2, semiSyncReplicas: 2 },
    records: 2,
    epochs: 3,
    crashes: 0,
    fences: 1,
    startsSettled: true,
    isQuick: true,
    maxStates,
  });
  const { states, transitions, depth, isComplete } = found;
  console.log(`${states} states, ${transitions} transitions, cut at depth ${depth}`);
  expect(found.violation).toBeUndefined();
  expect(isComplete).toBe(false);
  expect(states).toBe(maxStates);
}, 300_000);

test('an exhaustive model check of two replicas with min ISR 1 and one fencing finds no safety violation', () => {
  const found = explore({
    options: { replicas: 2, minInsyncReplicas: 1, semiSyncReplicas: 2 },
    records: 1,
    epochs: 2,
    crashes: 0,
    fences: 1,
    startsSettled: true,
    maxStates: 200_000,
  });
  expect(found.violation).toBeUndefined();
  expect(found.isComplete).toBe(true);
  // Fails where actions silently stop being possible.
  expect(found.states).toBeGreaterThanOrEqual(40_000);
});

test.each(['all', 'semi-sync'] as const)(
  'elections among four replicas keep every record acknowledged at acks=%s after a lost log tail',
  (acks) => {
    const found = searchTailLoss({ acks, replicas: 4, copies: 3, maxRecords: 1, maxEpoch: 2 });
    expect(found.violation).toBeUndefined();
    expect(found.states).toBeGreaterThan(1_000);
  },
);
