import { expect, it } from 'vitest';
import { quorumGoals } from '../sim/goals.ts';
import { runSeeds } from '../sim/runner/seed-pool.ts';

it('quorum seeds 31 to 500 keep all invariants, converge and reach every coverage goal', async () => {
  const reached = await runSeeds(31, 500, { of: 'quorum' });
  const missing = quorumGoals.filter((situation) => !reached.has(situation));
  expect(missing, 'unreached coverage goals').toEqual([]);
});
