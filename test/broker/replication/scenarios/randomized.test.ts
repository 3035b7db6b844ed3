import { describe, expect, it } from 'vitest';
import { type RandomRunOptions, runRandomPartitionTest } from './random-partition-run.ts';

/** No randomized run may violate an invariant. Set `WALKS=100000` for more runs. */
const three = { replicas: 3, semiSyncReplicas: 2, minInsyncReplicas: 2, steps: 400 };
const disks = { ...three, replacesDisks: true };
const production = { ...three, steps: 600, isProduction: true, maxRecords: 30 };
const withSessions = { ...production, replacesDisks: true, hasSessions: true };
const runs = Number(process.env['WALKS'] ?? '600');

const configurations: readonly (readonly [
  name: string,
  options: RandomRunOptions,
  runs: number,
])[] = [
  ['3 replicas, k 2, min ISR 2', three, runs],
  ['3 replicas, disks replaced often', disks, runs],
  ['3 replicas, slow truncations', { ...three, truncatesSlowly: true, maxRecords: 20 }, runs / 2],
  ['4 replicas, k 2, min ISR 3', { ...three, replicas: 4, minInsyncReplicas: 3 }, runs / 4],
  ['5 replicas, k 3, min ISR 2', { ...three, replicas: 5, semiSyncReplicas: 3 }, runs / 4],
  ['production controller', production, runs / 6],
  ['production controller, replaced disks', { ...production, replacesDisks: true }, runs / 6],
  ['production controller, replaced disks, sessions and leases', withSessions, runs / 6],
  ['production controller, isolated leaders', { ...production, isolatesLeaders: true }, runs / 6],
];

describe('randomized replication scenarios', { tags: 'slow' }, () => {
  it.each(configurations)('keep every invariant: %s', (name, options, count) => {
    let acks = 0;
    let elections = 0;
    for (let seed = 1; seed <= count; seed++) {
      try {
        const { ghost } = runRandomPartitionTest(seed, options);
        acks += ghost.acks.length;
        elections += ghost.leaders.size - 1;
      } catch (error) {
        throw new Error(`seed ${seed} of "${name}" violates an invariant`, { cause: error });
      }
    }
    // Not vacuous: records were acknowledged, and leaders elected after the first.
    expect(acks).toBeGreaterThan(count);
    expect(elections).toBeGreaterThan(count / 2);
  });

  it('retry an ISR change with the broker epochs of its first attempt (seed 30379)', () => {
    runRandomPartitionTest(30_379, disks);
  });

  it('report a read-your-writes token as lost when an older record has replaced it (seed 200484)', () => {
    runRandomPartitionTest(200_484, withSessions);
  });

  it('are deterministic for a given seed', () => {
    const [first, second]: [string[], string[]] = [[], []];
    runRandomPartitionTest(42, three, first);
    runRandomPartitionTest(42, three, second);
    expect(second).toEqual(first);
  });
});
