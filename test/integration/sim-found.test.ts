/**
 * Seeds that once failed. Each bug also has its own test, since timing changes alter what a seed
 * does.
 */
import { expect, it } from 'vitest';
import { nothingLeftOut } from '../sim/cluster/reduction.ts';
import { simulateCluster } from '../sim/cluster/simulate.ts';

it.each([
  [2301, 'a proposal response applied to the wrong partition'],
  [2897, 'a misrouted proposal response that left sends hanging'],
  [741, 'the stream of a re-added replica mistaken for its old one'],
  [2345, 'a compacted log that was copied twice'],
  [2485, 'a writer that had not connected yet'],
  [3244, 'a halted partition that was not logged yet'],
  [593, 'a group member stuck on a paused coordinator'],
  [1113, 'a read stuck on a connection to a powered-off node'],
  [3473, 'a second disk loss before the first was detected'],
])(
  'regression seed %i: %s',
  async (seed) => {
    const { violation } = await simulateCluster(seed);
    expect(violation).toBeUndefined();
  },
  120_000,
);

it('a simulation keeps its invariants when a final power loss leaves a partition offline (seed 348)', async () => {
  const reduction = { ...nothingLeftOut, faults: [1, 2, 3, 4, 6] };
  const { violation } = await simulateCluster(348, { reduction });
  expect(violation).toBeUndefined();
}, 120_000);

it('a simulation keeps its invariants when a replica is killed just after its repair (seed 950148)', async () => {
  const { violation } = await simulateCluster(950_148, { variants: ['going-back'] });
  expect(violation).toBeUndefined();
}, 120_000);
