import { expect, it } from 'vitest';
import { clusterGoals } from '../../sim/goals.ts';
import { runSeeds } from '../../sim/runner/seed-pool.ts';

it('300 random cluster simulations keep all invariants and reach every coverage goal', async () => {
  const reached = await runSeeds(1, 300);
  const missing = clusterGoals.filter((goal) => !reached.has(goal));
  expect(missing, 'unreached coverage goals').toEqual([]);
});
