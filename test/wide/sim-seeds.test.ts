import { expect, it } from 'vitest';
import { quorumGoals } from '../sim/goals.ts';
import { runSeeds } from '../sim/runner/seed-pool.ts';

it('a quorum under faults keeps every invariant and comes to rest, for seeds 31 to 500', async () => {
  const reached = await runSeeds(31, 500, { of: 'quorum' });
  const missing = quorumGoals.filter((situation) => !reached.has(situation));
  expect(missing, 'the seeds have to get everywhere').toEqual([]);
});
