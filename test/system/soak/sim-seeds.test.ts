import { expect, it } from 'vitest';
import { backupGoals, quorumGoals } from '../../sim/goals.ts';
import { runSeeds } from '../../sim/runner/seed-pool.ts';

it('controller quorum simulations keep all invariants and reach every coverage goal (seeds 31 to 500)', async () => {
  const reached = await runSeeds(31, 500, { of: 'quorum' });
  const missing = quorumGoals.filter((situation) => !reached.has(situation));
  expect(missing, 'unreached coverage goals').toEqual([]);
});

it('restores after a disaster skip no work, and reach every coverage goal (seeds 1 to 100)', async () => {
  const reached = await runSeeds(1, 100, { of: 'backup' });
  const missing = backupGoals.filter((situation) => !reached.has(situation));
  expect(missing, 'unreached coverage goals').toEqual([]);
});
