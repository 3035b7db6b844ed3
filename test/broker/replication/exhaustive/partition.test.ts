import { describe, expect, it } from 'vitest';
import { importMutant } from '../../../faults/mutants/mutants.ts';
import type * as Explore from './explore.ts';
import { type Bounds, explore } from './explore.ts';

/**
 * The two-replica search is complete. The three-replica one stops at a state limit, which
 * `STATES=1000000` raises. Larger searches are in test/system/soak.
 */
const pair: Bounds = {
  options: { replicas: 2, minInsyncReplicas: 2, semiSyncReplicas: 2 },
  records: 1,
  epochs: 2,
  crashes: 0,
  fences: 0,
  maxStates: 200_000,
};
const loosePair: Bounds = {
  ...pair,
  options: { ...pair.options, minInsyncReplicas: 1 },
  fences: 1,
  startsSettled: true,
};
const trio: Bounds = {
  options: { replicas: 3, minInsyncReplicas: 2, semiSyncReplicas: 2 },
  records: 2,
  epochs: 3,
  crashes: 1,
  fences: 1,
  startsSettled: true,
  maxStates: Number(process.env['STATES'] ?? '15000'),
};

describe('exhaustive search of the replication core', { tags: 'slow' }, () => {
  it.each([
    ['2 replicas from their creation, 1 record, 2 epochs', pair, 7_000],
    ['3 replicas, 2 records, 3 epochs, a crash, a fence', trio, trio.maxStates],
  ] as const)(
    'finds no violation with %s',
    (name, bounds, minStates) => {
      const found = explore(bounds);
      const { states, transitions, depth, isComplete } = found;
      const extent = isComplete ? 'complete' : `stopped at depth ${depth}`;
      console.log(`${name}: ${states} states, ${transitions} transitions, ${extent}`);
      expect(found.violation).toBeUndefined();
      expect(isComplete).toBe(bounds !== trio);
      // Guards against a change that silently disables actions.
      expect(states).toBeGreaterThanOrEqual(minStates);
    },
    60_000,
  );

  it('finds a four-step violation if the high watermark ignores pending ISR additions', async () => {
    const { violation } = await exploreMutant('replication/ignore-maximal-isr', loosePair);
    expect(violation?.path).toEqual(['fence 2', 'metadata 1', 'produce 1', 'flush 1']);
  });

  it('finds a two-step violation if a restarted leader resumes its epoch', async () => {
    const bounds = { ...loosePair, crashes: 1 };
    const { violation } = await exploreMutant('replication/resume-epoch-after-restart', bounds);
    expect(violation?.path).toEqual(['crash 1', 'restart 1']);
  });
});

async function exploreMutant(mutant: string, bounds: Bounds) {
  const patched = await importMutant<typeof Explore>(
    mutant,
    'test/broker/replication/exhaustive/explore.ts',
  );
  return patched.explore(bounds);
}
